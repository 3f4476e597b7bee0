package io.github.locksteptx.internal;

import jakarta.servlet.http.HttpServletRequest;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import javax.naming.NamingException;
import javax.naming.directory.Attribute;
import javax.naming.ldap.LdapName;
import javax.naming.ldap.Rdn;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.boot.web.server.Ssl;
import org.springframework.boot.web.server.WebServerSslBundle;

/** Authorizes callers by the client certificate that the web server or a service mesh has verified. */
final class Guard {
    private static final Set<Integer> DNS_AND_URI = Set.of(2, 6);

    private final ParticipantProperties settings;

    Guard(ParticipantProperties settings) {
        this.settings = settings;
        if (settings.insecure() == !settings.coordinators().isEmpty()) {
            throw new IllegalStateException("Set either lockstep.participant.coordinators, to the names in the coordinators' certificates, "
                    + "or lockstep.participant.insecure=true, which lets any caller confirm and cancel");
        }
        if (settings.insecure() && settings.mesh().enabled()) {
            throw new IllegalStateException("lockstep.participant.mesh requires lockstep.participant.coordinators instead of insecure");
        }
        if (settings.insecure()) {
            LogFactory.getLog(Guard.class).warn("lockstep.participant.insecure is set: any caller can confirm and cancel branches");
        }
    }

    /** Without a trust store of its own, the server would accept a matching name from any public CA. */
    static void requireMutualTls(Ssl ssl, SslBundles bundles) {
        if (!Ssl.isEnabled(ssl) || ssl.getClientAuth() == null || ssl.getClientAuth() == Ssl.ClientAuth.NONE
                || WebServerSslBundle.get(ssl, bundles).getStores().getTrustStore() == null) {
            throw new IllegalStateException("lockstep.participant.coordinators requires mutual TLS; set server.ssl.client-auth to want or need, "
                    + "and give server.ssl the callers' CA as its trust store. If TLS ends in a sidecar, set lockstep.participant.mesh.identity-header");
        }
    }

    /** Throws 401 or 403 unless the caller may make the request. A client's try is one without an epoch. */
    void authorize(HttpServletRequest request, boolean branchRoute, boolean clientTry) {
        if (settings.insecure() || clientTry && !settings.authenticateTries()) {
            return;
        }
        try {
            String subject;
            Set<String> names = new HashSet<>();
            if (settings.mesh().enabled()) {
                MeshIdentity identity = MeshIdentity.of(request, settings.mesh());
                requireOwnOperation(request, branchRoute);
                subject = identity.subject();
                names.addAll(identity.names());
            } else {
                X509Certificate certificate = certificate(request);
                subject = certificate.getSubjectX500Principal().getName();
                names.addAll(alternativeNames(certificate));
            }
            names.addAll(attributes(subject, "CN"));
            List<String> units = attributes(subject, "OU");
            boolean unprivileged = units.stream().anyMatch(unit -> unit.equalsIgnoreCase("viewer") || unit.equalsIgnoreCase("application"));
            if (!(!unprivileged && matches(settings.coordinators(), names, units) || clientTry && matches(settings.clients(), names, units))) {
                throw new ProtocolException(403, "the participant does not accept this certificate for this request");
            }
        } catch (CertificateException | NamingException e) {
            throw new ProtocolException(401, "the client certificate is not valid: " + e.getMessage());
        }
    }

    private static X509Certificate certificate(HttpServletRequest request) throws CertificateException {
        X509Certificate[] chain = (X509Certificate[]) request.getAttribute("jakarta.servlet.request.X509Certificate");
        if (chain == null || chain.length == 0) {
            throw new ProtocolException(401, "the participant requires a client certificate; coordinators set branch-cert and branch-key");
        }
        chain[0].checkValidity(); // A connection can outlive its certificate.
        return chain[0];
    }

    /**
     * Applications choose branch URLs, and over plain HTTP the coordinator sends no Lockstep-Call. Its branch calls always have an epoch,
     * and their own parameters beside any in the URL. Such a call must not reach a control route or name a second operation.
     */
    private static void requireOwnOperation(HttpServletRequest request, boolean branchRoute) {
        List<String> ids = Arrays.stream(Objects.toString(request.getQueryString(), "").split("&")).flatMap(pair -> Query.parse(pair).keySet().stream())
                .filter(Set.of("gid", "branch_id", "op", "trans_type")::contains).toList();
        if (branchRoute ? Set.copyOf(ids).size() < ids.size() : request.getHeader("Lockstep-Epoch") != null || !ids.isEmpty()) {
            throw new ProtocolException(403, "a branch call must address its own branch operation; check the branch's URL");
        }
    }

    private static boolean matches(List<String> allowed, Set<String> names, List<String> units) {
        return allowed.stream().anyMatch(name -> name.startsWith("OU=") ? units.contains(name.substring(3)) : names.contains(name));
    }

    private static Set<String> alternativeNames(X509Certificate certificate) throws CertificateException {
        Set<String> names = new HashSet<>();
        Collection<List<?>> alternatives = certificate.getSubjectAlternativeNames();
        if (alternatives != null) {
            alternatives.stream().filter(name -> DNS_AND_URI.contains(name.get(0))).forEach(name -> names.add(name.get(1).toString()));
        }
        return names;
    }

    private static List<String> attributes(String subject, String type) throws NamingException {
        List<String> values = new ArrayList<>();
        for (Rdn rdn : new LdapName(subject).getRdns()) {
            Attribute attribute = rdn.toAttributes().get(type);
            for (int i = 0; attribute != null && i < attribute.size(); i++) {
                values.add(attribute.get(i).toString());
            }
        }
        return values;
    }
}
