package io.github.locksteptx.internal;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/**
 * A validated branch call.
 *
 * @param own the fence of the transaction's slot
 * @param account the fence of the account's slot, or {@code own} if the call names no account
 * @param headers the request's headers, with case-insensitive names
 */
record Call(String transType, String gid, String branchId, String op, Fence own, Fence account, Map<String, String> headers) {
    static final String TRY = "try";
    static final String CONFIRM = "confirm";
    static final String CANCEL = "cancel";
    static final int PAYLOAD_BYTES_MAX = 1 << 20;

    /** A slot and its owner's epoch. The epoch is 0 in a try that a client sends itself. */
    record Fence(int slot, long epoch) { }

    static Call parse(Map<String, String> query, Map<String, String> headers) {
        String gid = id("gid", query.get("gid"), 128);
        int slot = Slots.of(gid);
        Fence own = fence(headers, "Lockstep-Slot", "Lockstep-Epoch", new Fence(slot, 0));
        if (own.slot() != slot) {
            throw ProtocolException.invalid("Lockstep-Slot", "the gid is in slot " + slot + ", not " + own.slot());
        }
        if (!List.of("", "regional", "global").contains(headers.getOrDefault("Lockstep-Durability", ""))) {
            throw ProtocolException.invalid("Lockstep-Durability", "must be regional or global");
        }
        return new Call(id("trans_type", query.get("trans_type"), 45), gid, id("branch_id", query.get("branch_id"), 128),
                id("op", query.get("op"), 45), own, fence(headers, "Lockstep-Account-Slot", "Lockstep-Account-Epoch", own), headers);
    }

    /** MySQL ignores trailing spaces in comparisons, so it would treat two such ids as one. */
    static String id(String field, String value, int bytesMax) {
        if (value == null || value.isEmpty() || value.getBytes(StandardCharsets.UTF_8).length > bytesMax
                || value.chars().anyMatch(Character::isISOControl) || !value.strip().equals(value)) {
            throw ProtocolException.invalid(field, "must be 1 to " + bytesMax + " bytes without control characters or surrounding spaces");
        }
        return value;
    }

    private static Fence fence(Map<String, String> headers, String slotName, String epochName, Fence absent) {
        String slot = Objects.toString(headers.get(slotName), "");
        String epoch = Objects.toString(headers.get(epochName), "");
        if (slot.isEmpty() && epoch.isEmpty()) {
            return absent;
        }
        if (!epoch.matches("[1-9][0-9]{0,17}")) {
            throw ProtocolException.invalid(epochName, "must be a positive integer");
        }
        return new Fence(Slots.check(slotName, slot.matches("[0-9]{1,4}") ? Integer.valueOf(slot) : null), Long.parseLong(epoch));
    }

    /** Returns null if the call has no claim. Any client may send a try without an epoch, so its claim is ignored. */
    StoreClaim claim() {
        return own.epoch() == 0 ? null : StoreClaim.parse(headers.get(StoreClaim.HEADER));
    }

    boolean global() {
        return "global".equals(headers.get("Lockstep-Durability"));
    }

    @Override
    public String toString() {
        return op + " of branch " + branchId + " of " + gid;
    }
}
