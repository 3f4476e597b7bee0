package io.github.locksteptx.internal;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.TreeMap;

/**
 * What a coordinator or this process knows that the database has acknowledged.
 *
 * @param challenges in a response, they ask the coordinator to consult every witness; in a request, they say that it has done so since
 * @param recovery marks the requests with which a coordinator recovers the database
 */
record StoreClaim(StorePosition position, List<String> challenges, boolean recovery) {
    static final String HEADER = "Lockstep-Store";

    private static final int BYTES_MAX = 16 << 10;

    /** Returns null if there is no header. It ignores words of a kind that it does not know. */
    static StoreClaim parse(String text) {
        if (text == null || text.isEmpty()) {
            return null;
        }
        String[] words = text.strip().split("\\s+");
        if (text.length() > BYTES_MAX || words.length < 2) {
            throw ProtocolException.invalid(HEADER, "must start with an id and a generation, and have at most " + BYTES_MAX + " bytes");
        }
        List<String> rest = List.of(words).subList(2, words.length);
        List<String> challenges = new ArrayList<>();
        Map<String, Long> lanes = new TreeMap<>();
        try {
            for (String word : rest) {
                int equals = word.indexOf('=');
                if (word.startsWith("?")) {
                    challenges.add(word.substring(1));
                } else if (equals >= 0) {
                    lanes.put(word.substring(0, equals), Long.valueOf(word.substring(equals + 1)));
                }
            }
            return new StoreClaim(new StorePosition(words[0], Long.parseLong(words[1]), lanes), challenges, rest.contains("!recovery"));
        } catch (NumberFormatException e) {
            throw ProtocolException.invalid(HEADER, "the generation and the counts must be integers");
        }
    }

    @Override
    public String toString() {
        StringJoiner words = new StringJoiner(" ").add(position.id()).add(Long.toString(position.generation()));
        new TreeMap<>(position.lanes()).forEach((lane, count) -> words.add(lane + "=" + count));
        challenges.forEach(challenge -> words.add("?" + challenge));
        return (recovery ? words.add("!recovery") : words).toString();
    }
}
