import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.locksteptx.client.LockstepClient;
import io.github.locksteptx.client.Outcome;
import io.github.locksteptx.client.RequestRejectedException;
import io.github.locksteptx.client.Transaction;
import io.micrometer.observation.ObservationRegistry;
import java.net.URI;
import java.net.http.HttpClient;
import java.time.Duration;
import java.util.List;
import java.util.Map;

/** Pays through a real coordinator, for chaos/internal/javatest. Arguments: two coordinator URLs, then the debit's and the credit's URL. */
final class Pay {
    private Pay() { }

    public static void main(String[] args) {
        LockstepClient client = new LockstepClient(
                new LockstepClient.Settings(List.of(URI.create(args[0]), URI.create(args[1])), null, Duration.ofMinutes(1), Duration.ofMinutes(2)),
                HttpClient.newHttpClient(), new ObjectMapper(), ObservationRegistry.NOOP);
        for (String order : List.of("first:300", "first:300", "first:301", "second:5000")) {
            long amount = Long.parseLong(order.split(":")[1]);
            try {
                Outcome outcome = client.execute(Transaction.withKey(order.split(":")[0]).hashTag("alice").waitUntil(Transaction.Wait.FINISHED)
                        .timeout(Duration.ofMinutes(2)).durability(Transaction.Durability.REGIONAL)
                        .branch("debit", args[2], Map.of("account", "alice", "amount", amount))
                        .branch("credit", args[3], Map.of("account", "shop", "amount", amount, "currency", "CNY"), "debit"));
                System.out.println(order + " " + client.get(outcome.gid()).orElseThrow().phase());
            } catch (RequestRejectedException e) {
                System.out.println(order + " " + e.code());
            }
        }
        Outcome refused = client.lookup("second", "alice").orElseThrow();
        System.out.println(refused.refusal().orElseThrow() + " " + client.branches(refused.gid()).get(0).tryStatus());
        var invalid = client.executeWithBranches(Transaction.withKey("third").waitUntil(Transaction.Wait.FINISHED)
                .header("X-Tenant", "eu").requestTimeout(Duration.ofMinutes(1)).branch("valid", args[2], Map.of("account", "alice", "amount", 1))
                .branch("invalid", args[2], Map.of("amount", "many"), "valid").useResults("invalid"));
        System.out.println(invalid.outcome().refusal().orElseThrow() + "\n" + client.branches(invalid.outcome().gid()).equals(invalid.branches()) + " "
                + invalid.branches().get(0));
    }
}
