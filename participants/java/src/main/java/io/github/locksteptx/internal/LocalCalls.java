package io.github.locksteptx.internal;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.Map;
import java.util.Optional;
import org.springframework.beans.factory.BeanFactory;

/** Makes a coordinator's calls inside the application, for the test kit. It uses the current epochs, so later payments are not fenced out. */
public final class LocalCalls {
    private final ParticipantFilter.Parts parts;
    private final ObjectMapper mapper;
    private final String branch;

    /** The HTTP status that the call would have had, and its error message. */
    public record Result(int status, String message) { }

    public LocalCalls(BeanFactory beans, String branch) {
        this.branch = branch;
        mapper = beans.getBeanProvider(ObjectMapper.class).getIfAvailable(ObjectMapper::new);
        parts = Optional.ofNullable(beans.getBeanProvider(ParticipantFilter.class).getIfAvailable()).flatMap(ParticipantFilter::parts)
                .filter(found -> found.participant().serves(Branches.path(branch, Call.TRY)))
                .orElseThrow(() -> new IllegalArgumentException("No @TccTry serves " + branch + "; check the name, and use a servlet web environment"));
    }

    public Result call(String gid, String op, Object payload, Runnable beforeCommit) {
        int slot = Slots.of(gid);
        Call.Fence fence = new Call.Fence(slot, parts.shards().all().stream().mapToLong(shard -> shard.fences().all().get(slot).epoch()).max().orElseThrow());
        try {
            byte[] json = mapper.writeValueAsBytes(payload);
            parts.participant().call(Branches.path(branch, op), new Call("tcc", gid, "01", op, fence, fence, Map.of()), json, beforeCommit);
            return new Result(200, "");
        } catch (JsonProcessingException e) {
            throw new IllegalArgumentException("The payload cannot be written as JSON", e);
        } catch (RuntimeException e) {
            Reply reply = Reply.of(e, "01");
            return new Result(reply.status(), reply.message());
        }
    }
}
