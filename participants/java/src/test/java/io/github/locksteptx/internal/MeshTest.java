package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.locksteptx.fixture.Endpoint;
import io.github.locksteptx.fixture.Server;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.web.ServerProperties;
import org.springframework.core.env.Environment;
import org.springframework.mock.env.MockEnvironment;
import org.springframework.mock.web.MockHttpServletRequest;

/** A participant whose TLS ends in a sidecar. */
class MeshTest {
    private static final String HEADER = "x-forwarded-client-cert";
    private static final String COORDINATOR = "spiffe://mesh.test/ns/pay/sa/lockstep";

    @Test
    void acceptsOnlyTheIdentityThatTheSidecarVerified() throws Exception {
        try (Endpoint endpoint = new Endpoint(Server.POSTGRES, Endpoint.newSchema(), "lockstep.participant.insecure=false",
                "lockstep.participant.mesh.identity-header=" + HEADER, "lockstep.participant.coordinators=OU=admin," + COORDINATOR)) {
            for (var caller : Map.of("By=x;Hash=1;Subject=\"\";URI=%s", 200, "URI=shop,URI=%s", 200, "Subject=\"CN=ann,OU=admin\"", 200, "", 401,
                    "URI=%s,URI=shop", 403, "By=%s;URI=shop", 403, "Subject=\"OU=viewer\";URI=%s", 403, "URI=%s;Subject=\",URI=shop", 401).entrySet()) {
                var headers = Map.of(HEADER, caller.getKey().formatted(COORDINATOR));
                assertThat(endpoint.send("GET", "/lockstep/probe", Map.of(), headers, new byte[0]).statusCode()).as("%s", headers).isEqualTo(caller.getValue());
            }
            var headers = Map.of(HEADER, "URI=" + COORDINATOR, "Lockstep-Epoch", "1", "Lockstep-Slot", "" + Slots.of("g"));
            var query = Map.of("gid", "g", "branch_id", "01", "op", "cancel", "trans_type", "tcc");
            for (var path : Map.of("/debit/cancel", 200, "/lockstep/fence", 403, "/debit/cancel?gid=g&branch_id=02&x=", 403).entrySet()) {
                assertThat(endpoint.send("POST", path.getKey(), query, headers, new byte[0]).statusCode()).as(path.getKey()).isEqualTo(path.getValue());
            }
        }
    }

    @Test
    void trustsOnlyTheSidecarsAddress() {
        MockHttpServletRequest request = new MockHttpServletRequest();
        request.addHeader("l5d-client-id", "lockstep");
        request.setRemoteAddr("192.0.2.7");
        assertThatThrownBy(() -> MeshIdentity.of(request, new ParticipantProperties.Mesh("l5d-client-id", List.of()))).hasMessageContaining("not the mesh's");
        assertThat(MeshIdentity.of(request, new ParticipantProperties.Mesh("l5d-client-id", List.of("192.0.2.7"))).names()).containsExactly("lockstep");
        Environment kubernetes = new MockEnvironment().withProperty("spring.main.cloud-platform", "kubernetes");
        assertThatThrownBy(() -> MeshIdentity.requirePeerAddresses(new ServerProperties(), kubernetes)).hasMessageContaining("forward-headers-strategy");
    }
}
