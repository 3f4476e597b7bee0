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
    }
}
