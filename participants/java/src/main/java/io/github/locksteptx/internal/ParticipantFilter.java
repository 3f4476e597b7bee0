package io.github.locksteptx.internal;

import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.security.cert.X509Certificate;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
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

    record Parts(Guard guard, Participant participant, RegionRoutes regions, Batches batches) { }

    ParticipantFilter(Supplier<Parts> factory) {
        this.factory = factory;
    }

    /** Runs before the web server accepts connections. */
    @Override
    public void afterSingletonsInstantiated() {
        parts = factory.get();
    }

    @Override
    public void destroy() {
        if (parts != null) {
            parts.batches().close();
        }
    }

    @Override
    protected boolean shouldNotFilter(HttpServletRequest request) {
        return parts == null;
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain) throws IOException, ServletException {
        String path = request.getServletPath() + Objects.toString(request.getPathInfo(), "");
        boolean branch = parts.participant().serves(path) || path.equals(SETTLE_PATH);
        String intended = request.getHeader("Lockstep-Call");
        if (!branch && !path.startsWith("/lockstep/") && intended == null) {
            if (isUnknownBranch(request, path)) {
                writeJson(response, 400, new Reply(400, "no TCC method serves " + path + "; check the branch's URL").body());
            } else {
                chain.doFilter(request, response);
            }
            return;
        }
        try {
            Map<String, String> query = parseQuery(request.getQueryString());
            // Applications choose branch URLs, and must not borrow the coordinator's certificate for another request.
            if (intended != null && !(branch && query.entrySet().containsAll(parseQuery(intended).entrySet()))) {
                throw new ProtocolException(403, "a branch call must address its own branch operation; check the branch's URL");
            }
            boolean clientTry = branch && path.endsWith("/try")
                    && request.getHeader("Lockstep-Epoch") == null && request.getHeader("Lockstep-Account-Epoch") == null;
            parts.guard().authorize((X509Certificate[]) request.getAttribute("jakarta.servlet.request.X509Certificate"), clientTry);
            serve(request, response, path, query);
        } catch (RuntimeException e) {
            Reply reply = Reply.of(e);
            writeJson(response, reply.status(), reply.body());
        }
    }

    /** Without this, the application's exception handler could answer a misspelled branch with status 200. */
    private static boolean isUnknownBranch(HttpServletRequest request, String path) throws ServletException {
        return request.getHeader("Lockstep-Epoch") != null && path.matches(".*/(try|confirm|cancel)") && !ApplicationRoutes.serves(request);
    }

    private void serve(HttpServletRequest request, HttpServletResponse response, String path, Map<String, String> query) throws IOException {
        Object result = Reply.SUCCESS.body();
        if (parts.participant().serves(path)) {
            response.setHeader("Lockstep-Batch", request.getContextPath() + Batches.PATH);
            parts.participant().call(path, Call.parse(query, headers(request)), read(request, Call.PAYLOAD_BYTES_MAX));
        } else if (path.equals(SETTLE_PATH)) {
            parts.participant().settle(Call.parse(query, headers(request)));
        } else if (path.equals(Batches.PATH)) {
            byte[] reply = parts.batches().serve(read(request, Batches.BYTES_MAX), request.getContextPath());
            response.setContentType("application/protobuf");
            response.getOutputStream().write(reply);
            return;
        } else {
            result = parts.regions().serve(request.getMethod(), path, read(request, 2 * Call.PAYLOAD_BYTES_MAX));
        }
        writeJson(response, 200, result);
    }

    private static Map<String, String> headers(HttpServletRequest request) {
        Map<String, String> headers = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
        request.getHeaderNames().asIterator().forEachRemaining(name -> headers.put(name, request.getHeader(name)));
        return headers;
    }

    /** Keeps a parameter's first value. getParameter would consume a body that is labelled as a form. */
    private static Map<String, String> parseQuery(String query) {
        Map<String, String> parameters = new HashMap<>();
        for (String pair : Objects.toString(query, "").split("&")) {
            String[] sides = pair.split("=", 2);
            try {
                if (sides.length == 2) {
                    parameters.putIfAbsent(URLDecoder.decode(sides[0], StandardCharsets.UTF_8), URLDecoder.decode(sides[1], StandardCharsets.UTF_8));
                }
            } catch (IllegalArgumentException e) {
                throw ProtocolException.invalid("query", e.getMessage());
            }
        }
        return parameters;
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
