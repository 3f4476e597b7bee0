package io.github.locksteptx.internal;

import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import javax.naming.NamingException;
import javax.naming.directory.Attribute;
import javax.naming.ldap.LdapName;
import javax.naming.ldap.Rdn;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.boot.web.server.Ssl;
import org.springframework.boot.web.server.WebServerSslBundle;

/** Authorizes callers by the client certificate that the web server has verified. */
final class Guard {
    private static final Set<Integer> DNS_AND_URI = Set.of(2, 6);

    private final ParticipantProperties settings;

    Guard(ParticipantProperties settings) {
        this.settings = settings;
        if (settings.insecure() == !settings.coordinators().isEmpty()) {
            throw new IllegalStateException("Set either lockstep.participant.coordinators, to the names in the coordinators' certificates, "
                    + "or lockstep.participant.insecure=true, which lets any caller confirm and cancel");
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
                    + "and give server.ssl the callers' CA as its trust store");
        }
    }

    /** Throws 401 or 403 unless the caller may make the request. A client's try is one without an epoch. */
    void authorize(X509Certificate[] chain, boolean clientTry) {
        if (settings.insecure() || clientTry && !settings.authenticateTries()) {
            return;
        }
        if (chain == null || chain.length == 0) {
            throw new ProtocolException(401, "the participant requires a client certificate; coordinators set branch-cert and branch-key");
        }
        try {
            X509Certificate certificate = chain[0];
            certificate.checkValidity(); // A connection can outlive its certificate.
            List<String> units = subject(certificate, "OU");
            Set<String> names = names(certificate);
            boolean unprivileged = units.stream().anyMatch(unit -> unit.equalsIgnoreCase("viewer") || unit.equalsIgnoreCase("application"));
            if (!(!unprivileged && matches(settings.coordinators(), names, units) || clientTry && matches(settings.clients(), names, units))) {
                throw new ProtocolException(403, "the participant does not accept this certificate for this request");
            }
        } catch (CertificateException | NamingException e) {
            throw new ProtocolException(401, "the client certificate is not valid: " + e.getMessage());
        }
    }

    private static boolean matches(List<String> allowed, Set<String> names, List<String> units) {
        return allowed.stream().anyMatch(name -> name.startsWith("OU=") ? units.contains(name.substring(3)) : names.contains(name));
    }

    private static Set<String> names(X509Certificate certificate) throws CertificateException, NamingException {
        Set<String> names = new HashSet<>(subject(certificate, "CN"));
        Collection<List<?>> alternatives = certificate.getSubjectAlternativeNames();
        if (alternatives != null) {
            alternatives.stream().filter(name -> DNS_AND_URI.contains(name.get(0))).forEach(name -> names.add(name.get(1).toString()));
        }
        return names;
    }

    private static List<String> subject(X509Certificate certificate, String type) throws NamingException {
        List<String> values = new ArrayList<>();
        for (Rdn rdn : new LdapName(certificate.getSubjectX500Principal().getName()).getRdns()) {
            Attribute attribute = rdn.toAttributes().get(type);
            for (int i = 0; attribute != null && i < attribute.size(); i++) {
                values.add(attribute.get(i).toString());
            }
        }
        return values;
    }
}
