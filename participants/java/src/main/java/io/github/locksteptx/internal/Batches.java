package io.github.locksteptx.internal;

import com.google.protobuf.ByteString;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.protobuf.UnknownFieldSet;
import com.google.protobuf.UnknownFieldSet.Field;
import jakarta.servlet.ServletContext;
import jakarta.servlet.http.HttpServletRequest;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.apache.commons.logging.LogFactory;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;

/**
 * Serves the batch protocol. Each member runs in its own transaction.
 * It reads the fields of participants/branch/batchpb/batch.proto by number, so that the build needs no protoc.
 */
final class Batches implements AutoCloseable {
    static final String PATH = "/lockstep/v1/batch";
    static final int BYTES_MAX = 8 << 20;

    private static final int CALLS_MAX = 1024;
    private static final int TARGET = 1;
    private static final int GID = 2;
    private static final int TRANS_TYPE = 3;
    private static final int BRANCH_ID = 4;
    private static final int OP = 5;
    private static final int PAYLOAD = 6;
    private static final int SLOT = 7;
    private static final int EPOCH = 8;
    private static final int ACCOUNT_SLOT = 9;
    private static final int ACCOUNT_EPOCH = 10;
    private static final int HEADERS = 11;
    private static final int TIMEOUT_MS = 12;
    private static final int ANSWER_MESSAGE = 2;
    private static final int ANSWER_RESULT = 3;
    /** Filters that have the same effect on a batch member as on a single call. */
    private static final Set<String> NEUTRAL_FILTERS = Set.of(ParticipantFilter.class.getName(), "org.apache.tomcat.websocket.server.WsFilter",
            "org.springframework.boot.web.servlet.filter.OrderedCharacterEncodingFilter", "org.springframework.web.filter.ServerHttpObservationFilter",
            "org.springframework.boot.web.servlet.filter.OrderedFormContentFilter", "org.springframework.boot.web.servlet.filter.OrderedRequestContextFilter");

    private final Participant participant;
    private final ExecutorService workers;
    /** Null until the first request, unless a setting decides it. */
    private volatile Boolean offered;

    Batches(Participant participant, ParticipantProperties settings) {
        // A mesh may have policies and routes for single paths.
        offered = settings.batches() == null && settings.mesh().enabled() ? Boolean.FALSE : settings.batches();
        int threads = settings.batchThreads();
        if (threads < 1) {
            throw new IllegalArgumentException("lockstep.participant.batch-threads must be at least 1");
        }
        this.participant = participant;
        workers = Executors.newFixedThreadPool(threads, new CustomizableThreadFactory("lockstep-batch-"));
    }

    /** Members do not pass through servlet filters, so an application with its own, such as Spring Security, gets single calls. */
    boolean offered(ServletContext context) {
        if (offered == null) {
            List<String> own = context.getFilterRegistrations().values().stream()
                    .filter(filter -> !NEUTRAL_FILTERS.contains(String.valueOf(filter.getClassName()))).map(filter -> filter.getName()).toList();
            if (!own.isEmpty()) {
                LogFactory.getLog(Batches.class).warn("Batches are off, because they would bypass the servlet filters " + own
                        + ". If TCC calls do not depend on these, set lockstep.participant.batches=true");
            }
            offered = own.isEmpty();
        }
        return offered;
    }

    byte[] serve(byte[] request, HttpServletRequest batch, Stores.Exchange claims) {
        String contextPath = batch.getContextPath();
        long received = System.nanoTime();
        List<ByteString> calls = parse(ByteString.copyFrom(request)).getField(1).getLengthDelimitedList();
        if (calls.size() > CALLS_MAX) {
            throw ProtocolException.invalid("calls", "a batch has at most " + CALLS_MAX);
        }
        var replies = calls.stream().map(call -> CompletableFuture.supplyAsync(() -> run(call, batch, contextPath, received, claims), workers)).toList();
        Field.Builder answers = Field.newBuilder();
        replies.stream().map(CompletableFuture::join).forEach(reply -> answers.addLengthDelimited(UnknownFieldSet.newBuilder()
                .mergeVarintField(1, reply.status())
                .mergeLengthDelimitedField(reply.status() == 200 ? ANSWER_RESULT : ANSWER_MESSAGE, ByteString.copyFromUtf8(reply.body().toString()))
                .build().toByteString()));
        return UnknownFieldSet.newBuilder().addField(1, answers.build()).build().toByteArray();
    }

    private Reply run(ByteString encoded, HttpServletRequest batch, String contextPath, long received, Stores.Exchange claims) {
        String branchId = "";
        try {
            UnknownFieldSet member = parse(encoded);
            branchId = text(member, BRANCH_ID);
            long timeout = number(member, TIMEOUT_MS);
            if (timeout > 0 && TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - received) > timeout) {
                return new Reply(503, "the call timed out before a batch thread was free; it did not run");
            }
            Map<String, String> headers = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
            member.getField(HEADERS).getLengthDelimitedList().stream().map(Batches::parse).forEach(entry -> headers.put(text(entry, 1), text(entry, 2)));
            putFence(headers, "Lockstep-", number(member, SLOT), number(member, EPOCH));
            putFence(headers, "Lockstep-Account-", number(member, ACCOUNT_SLOT), number(member, ACCOUNT_EPOCH));
            var ids = Map.of("gid", text(member, GID), "trans_type", text(member, TRANS_TYPE), "branch_id", branchId, "op", text(member, OP));
            Call call = Call.parse(ids, headers);
            claims.hear(call.claim());
            String[] target = text(member, TARGET).split("\\?", 2);
            String path = target[0].startsWith(contextPath) ? target[0].substring(contextPath.length()) : "";
            Map<String, String> query = Query.parse(target.length == 2 ? target[1] : "");
            query.putAll(ids);
            new MemberRequest(batch, path, query, headers).run(() -> participant.call(path, call, bytes(member, PAYLOAD).toByteArray()));
            return Reply.SUCCESS;
        } catch (RuntimeException e) {
            return Reply.of(e, branchId);
        }
    }

    /** Replaces any header of the same name, which a client could have set. */
    private static void putFence(Map<String, String> headers, String prefix, long slot, long epoch) {
        headers.put(prefix + "Slot", epoch == 0 ? "" : Long.toString(slot));
        headers.put(prefix + "Epoch", epoch == 0 ? "" : Long.toString(epoch));
    }

    private static UnknownFieldSet parse(ByteString message) {
        try {
            return UnknownFieldSet.parseFrom(message);
        } catch (InvalidProtocolBufferException e) {
            throw ProtocolException.invalid("body", "not a BatchRequest: " + e.getMessage());
        }
    }

    private static ByteString bytes(UnknownFieldSet message, int field) {
        return last(message.getField(field).getLengthDelimitedList(), ByteString.EMPTY);
    }

    private static String text(UnknownFieldSet message, int field) {
        return bytes(message, field).toStringUtf8();
    }

    private static long number(UnknownFieldSet message, int field) {
        return last(message.getField(field).getVarintList(), 0L);
    }

    private static <T> T last(List<T> values, T absent) {
        return values.isEmpty() ? absent : values.get(values.size() - 1);
    }

    @Override
    public void close() {
        workers.shutdown();
    }
}
