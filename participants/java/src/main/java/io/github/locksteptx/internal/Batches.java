package io.github.locksteptx.internal;

import com.google.protobuf.ByteString;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.protobuf.UnknownFieldSet;
import com.google.protobuf.UnknownFieldSet.Field;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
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

    private final Participant participant;
    private final ExecutorService workers;

    Batches(Participant participant, int threads) {
        if (threads < 1) {
            throw new IllegalArgumentException("lockstep.participant.batch-threads must be at least 1");
        }
        this.participant = participant;
        workers = Executors.newFixedThreadPool(threads, new CustomizableThreadFactory("lockstep-batch-"));
    }

    byte[] serve(byte[] request, String contextPath) {
        long received = System.nanoTime();
        List<ByteString> calls = parse(ByteString.copyFrom(request)).getField(1).getLengthDelimitedList();
        if (calls.size() > CALLS_MAX) {
            throw ProtocolException.invalid("calls", "a batch has at most " + CALLS_MAX);
        }
        var replies = calls.stream().map(call -> CompletableFuture.supplyAsync(() -> run(call, contextPath, received), workers)).toList();
        Field.Builder answers = Field.newBuilder();
        replies.stream().map(CompletableFuture::join).forEach(reply -> answers.addLengthDelimited(UnknownFieldSet.newBuilder()
                .mergeVarintField(1, reply.status()).mergeLengthDelimitedField(2, ByteString.copyFromUtf8(reply.message())).build().toByteString()));
        return UnknownFieldSet.newBuilder().addField(1, answers.build()).build().toByteArray();
    }

    private Reply run(ByteString encoded, String contextPath, long received) {
        try {
            UnknownFieldSet member = parse(encoded);
            long timeout = number(member, TIMEOUT_MS);
            if (timeout > 0 && TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - received) > timeout) {
                return new Reply(503, "the call timed out before a batch thread was free; it did not run");
            }
            Map<String, String> headers = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
            member.getField(HEADERS).getLengthDelimitedList().stream().map(Batches::parse).forEach(entry -> headers.put(text(entry, 1), text(entry, 2)));
            putFence(headers, "Lockstep-", number(member, SLOT), number(member, EPOCH));
            putFence(headers, "Lockstep-Account-", number(member, ACCOUNT_SLOT), number(member, ACCOUNT_EPOCH));
            Call call = Call.parse(Map.of("gid", text(member, GID), "trans_type", text(member, TRANS_TYPE),
                    "branch_id", text(member, BRANCH_ID), "op", text(member, OP)), headers);
            String target = text(member, TARGET).split("\\?", 2)[0];
            participant.call(target.startsWith(contextPath) ? target.substring(contextPath.length()) : "", call, bytes(member, PAYLOAD).toByteArray());
            return Reply.SUCCESS;
        } catch (RuntimeException e) {
            return Reply.of(e);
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
