package io.github.locksteptx.internal;

import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.TreeMap;
import java.util.function.Supplier;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.web.filter.OncePerRequestFilter;

/** Serves the participant protocol. As a filter, it is unaffected by the application's message converters and exception handlers. */
final class ParticipantFilter extends OncePerRequestFilter implements SmartInitializingSingleton, DisposableBean {
    private static final String SETTLE_PATH = "/lockstep/settle";

    private final Supplier<Parts> factory;
    /** Null if the application has no TCC methods. */
    private volatile Parts parts;

    record Parts(Guard guard, Shards shards, Participant participant, RegionRoutes regions, Batches batches, CleanupJob cleanup) { }

    ParticipantFilter(Supplier<Parts> factory) {
        this.factory = factory;
    }

    /** Runs before the web server accepts connections. */
    @Override
    public void afterSingletonsInstantiated() {
        parts = factory.get();
        parts().ifPresent(ready -> ready.cleanup().start());
    }

    Optional<Parts> parts() {
        return Optional.ofNullable(parts);
    }

    @Override
    public void destroy() {
        if (parts != null) {
            parts.batches().close();
            parts.cleanup().close();
        }
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain) throws IOException, ServletException {
        String path = request.getServletPath() + Objects.toString(request.getPathInfo(), "");
        boolean branch = parts != null && parts.participant().serves(path) || path.equals(SETTLE_PATH);
        String intended = request.getHeader("Lockstep-Call");
        if (parts == null || !branch && !path.startsWith("/lockstep/") && intended == null) {
            if (isUnknownBranch(request)) {
                writeJson(response, 400, new Reply(400, "no TCC method serves " + path + "; check the branch's URL").body());
            } else {
                chain.doFilter(request, response);
            }
            return;
        }
        Map<String, String> query = Map.of();
        Stores.Exchange claims = parts.shards().stores().newExchange();
        Object body;
        try {
            query = Query.parse(request.getQueryString());
            // Applications choose branch URLs, and must not borrow the coordinator's certificate for another request.
            if (intended != null && !(branch && query.entrySet().containsAll(Query.parse(intended).entrySet()))) {
                throw new ProtocolException(403, "a branch call must address its own branch operation; check the branch's URL");
            }
            boolean clientTry = branch && path.endsWith("/try")
                    && request.getHeader("Lockstep-Epoch") == null && request.getHeader("Lockstep-Account-Epoch") == null;
            parts.guard().authorize(request, branch, clientTry);
            try {
                body = serve(request, response, path, query, claims);
            } finally {
                claims.answers().forEach(answer -> response.addHeader(StoreClaim.HEADER, answer));
            }
        } catch (RuntimeException e) {
            Reply reply = Reply.of(e, query.getOrDefault("branch_id", ""));
            writeJson(response, reply.status(), reply.body());
            return;
        }
        if (body instanceof byte[] batch) {
            response.setContentType("application/protobuf");
            response.getOutputStream().write(batch);
        } else {
            writeJson(response, 200, body);
        }
    }

    /** Without this, the application's exception handler could answer a misspelled branch with status 200. */
    private static boolean isUnknownBranch(HttpServletRequest request) throws ServletException {
        String query = Objects.toString(request.getQueryString(), "");
        boolean branchCall = request.getHeader("Lockstep-Epoch") != null || query.contains("trans_type=tcc") && query.contains("branch_id=");
        return branchCall && !ApplicationRoutes.serves(request);
    }

    /** Returns an encoded batch, or a value to be sent as JSON. */
    private Object serve(HttpServletRequest request, HttpServletResponse response, String path, Map<String, String> query, Stores.Exchange claims)
            throws IOException {
        boolean batches = parts.batches().offered(request.getServletContext());
        if (parts.participant().serves(path)) {
            if (batches) {
                response.setHeader("Lockstep-Batch", request.getContextPath() + Batches.PATH);
            }
            parts.participant().call(path, call(request, query, claims), read(request, Call.PAYLOAD_BYTES_MAX));
            return Reply.SUCCESS.body();
        }
        if (path.equals(SETTLE_PATH)) {
            parts.participant().settle(call(request, query, claims));
            return Reply.SUCCESS.body();
        }
        if (path.equals(Batches.PATH)) {
            if (!batches) {
                throw new ProtocolException(404, "this participant takes single calls only");
            }
            return parts.batches().serve(read(request, Batches.BYTES_MAX), request, claims);
        }
        StoreClaim claim = StoreClaim.parse(request.getHeader(StoreClaim.HEADER));
        claims.hear(claim);
        return parts.regions().serve(request.getMethod(), path, read(request, 2 * Call.PAYLOAD_BYTES_MAX), batches, claim);
    }

    private static Call call(HttpServletRequest request, Map<String, String> query, Stores.Exchange claims) {
        Call call = Call.parse(query, headers(request));
        claims.hear(call.claim());
        return call;
    }

    private static Map<String, String> headers(HttpServletRequest request) {
        Map<String, String> headers = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
        request.getHeaderNames().asIterator().forEachRemaining(name -> headers.put(name, request.getHeader(name)));
        return headers;
    }

    private static byte[] read(HttpServletRequest request, int bytesMax) throws IOException {
        byte[] body = request.getInputStream().readNBytes(bytesMax + 1);
        if (body.length > bytesMax) {
            throw ProtocolException.invalid("body", "exceeds " + bytesMax + " bytes");
        }
        return body;
    }

    private static void writeJson(HttpServletResponse response, int status, Object value) throws IOException {
        byte[] body = Json.PROTOCOL.writeValueAsBytes(value);
        response.setStatus(status);
        response.setContentType("application/json");
        response.setContentLength(body.length);
        response.getOutputStream().write(body);
    }
}
