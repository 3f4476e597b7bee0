package io.github.locksteptx.internal;

import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletRequestWrapper;
import jakarta.servlet.http.HttpServletRequest;
import java.util.Collections;
import java.util.HashSet;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.springframework.boot.autoconfigure.web.ServerProperties;
import org.springframework.boot.cloud.CloudPlatform;
import org.springframework.core.env.Environment;
import org.springframework.util.StringUtils;

/**
 * The caller's identity, as reported by the sidecar that ended its mutual TLS.
 *
 * @param subject the certificate's distinguished name, or empty
 */
record MeshIdentity(Set<String> names, String subject) {
    private static final Pattern FIELD = Pattern.compile("\\G\\s*+(\\w++)=(?:\"((?:[^\"\\\\]++|\\\\.)*+)\"|([^\",;]*+))([,;]|\\z)");

    /** The web server must not take the peer's address from a header, which any caller can send. */
    static void requirePeerAddresses(ServerProperties server, Environment environment) {
        CloudPlatform platform = CloudPlatform.getActive(environment);
        var strategy = server.getForwardHeadersStrategy();
        var valve = server.getTomcat().getRemoteip();
        if (strategy == ServerProperties.ForwardHeadersStrategy.NATIVE || strategy == null && platform != null && platform.isUsingForwardHeaders()
                || StringUtils.hasText(valve.getRemoteIpHeader()) || StringUtils.hasText(valve.getProtocolHeader())) {
            throw new IllegalStateException("lockstep.participant.mesh requires the peer's real address; "
                    + "set server.forward-headers-strategy to framework or none, and remove server.tomcat.remoteip");
        }
    }

    static MeshIdentity of(HttpServletRequest request, ParticipantProperties.Mesh mesh) {
        ServletRequest connection = request;
        while (connection instanceof ServletRequestWrapper wrapper) {
            connection = wrapper.getRequest();
        }
        String peer = connection.getRemoteAddr();
        if (!(mesh.proxies().isEmpty() ? peer.startsWith("127.") || peer.equals(connection.getLocalAddr()) : mesh.proxies().contains(peer))) {
            throw new ProtocolException(401, peer + " is not the mesh's proxy; see lockstep.participant.mesh.proxies");
        }
        String header = String.join(",", Collections.list(request.getHeaders(mesh.identityHeader())));
        if (header.isEmpty()) {
            throw new ProtocolException(401, "the mesh did not send " + mesh.identityHeader() + "; require mutual TLS in the mesh");
        }
        return mesh.identityHeader().equalsIgnoreCase("X-Forwarded-Client-Cert") ? lastCertificate(header) : new MeshIdentity(Set.of(header), "");
    }

    /** Envoy appends the certificate that it verified. The caller may have written the earlier ones. */
    private static MeshIdentity lastCertificate(String header) {
        Set<String> names = new HashSet<>();
        String subject = "";
        for (Matcher field = FIELD.matcher(header); field.find();) {
            String key = field.group(1).toUpperCase(Locale.ROOT);
            String value = field.group(2) == null ? field.group(3) : field.group(2);
            if (key.equals("URI") || key.equals("DNS")) {
                names.add(value);
            } else if (key.equals("SUBJECT")) {
                subject = value;
            }
            if (field.group(4).isEmpty()) {
                return new MeshIdentity(names, subject);
            }
            if (field.group(4).equals(",")) {
                names.clear();
                subject = "";
            }
        }
        throw new ProtocolException(401, "X-Forwarded-Client-Cert is malformed");
    }
}
