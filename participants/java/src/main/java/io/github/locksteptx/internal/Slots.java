package io.github.locksteptx.internal;

import java.nio.charset.StandardCharsets;

/** Maps gids and accounts to slots. */
final class Slots {
    static final int COUNT = 1024;

    private Slots() { }

    /** FNV-1a of the hash tag, or of the whole id if it has none. */
    static int of(String id) {
        int open = id.indexOf('{');
        int close = id.indexOf('}', open + 1);
        String tag = open >= 0 && close > open + 1 ? id.substring(open + 1, close) : id;
        long hash = 0xcbf29ce484222325L;
        for (byte b : tag.getBytes(StandardCharsets.UTF_8)) {
            hash = (hash ^ (b & 0xff)) * 0x100000001b3L;
        }
        return (int) Long.remainderUnsigned(hash, COUNT);
    }

    static int check(String field, Integer slot) {
        if (slot == null || slot < 0 || slot >= COUNT) {
            throw ProtocolException.invalid(field, "must be a slot from 0 to " + (COUNT - 1));
        }
        return slot;
    }
}
