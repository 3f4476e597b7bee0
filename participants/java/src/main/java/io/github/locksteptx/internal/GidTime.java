package io.github.locksteptx.internal;

import java.nio.charset.StandardCharsets;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The creation time in a gid from NewGid. Such gids sort by it. */
final class GidTime {
    static final String PREFIX = "ls1";

    private static final String DIGITS = "0123456789abcdefghjkmnpqrstvwxyz";
    private static final Pattern TIMED = Pattern.compile(PREFIX + "([" + DIGITS + "]{10})");
    private static final int GID_BYTES = 25;

    private GidTime() { }

    static Optional<Long> of(String gid) {
        Matcher time = TIMED.matcher(gid);
        if (!time.lookingAt() || gid.getBytes(StandardCharsets.UTF_8).length != GID_BYTES) {
            return Optional.empty();
        }
        return Optional.of(time.group(1).chars().mapToLong(DIGITS::indexOf).reduce(0, (millis, digit) -> millis << 5 | digit));
    }

    /** Returns the common prefix of the gids of one millisecond. */
    static String prefix(long millis) {
        StringBuilder gid = new StringBuilder(PREFIX);
        for (int shift = 45; shift >= 0; shift -= 5) {
            gid.append(DIGITS.charAt((int) (millis >> shift & 31)));
        }
        return gid.toString();
    }
}
