package io.github.locksteptx.internal;

import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;

/** Parses query strings. getParameter would consume a body that is labelled as a form. */
final class Query {
    private Query() { }

    /** Keeps a parameter's first value. */
    static Map<String, String> parse(String query) {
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
}
