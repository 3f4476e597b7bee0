package example;

import io.github.locksteptx.client.LockstepClient;
import io.github.locksteptx.client.Outcome;
import io.github.locksteptx.client.Transaction;
import io.github.locksteptx.participant.BranchPlan;
import io.github.locksteptx.participant.Plan;
import io.github.locksteptx.participant.RefusedException;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;

/** A credit service that runs active-active. It makes the plans; its sidecar owns the table. */
@SpringBootApplication
@RestController
public class CreditService {
    /** Change it whenever a payload gets another plan. */
    private static final String VERSION = "1";

    /** The payload of every branch. */
    public record Change(String user, long amount) { }

    /** A client's request. A retry has the same number. */
    public record Transfer(String number, String from, String to, long amount) { }

    private final ObjectProvider<LockstepClient> lockstep;

    CreditService(ObjectProvider<LockstepClient> lockstep) {
        this.lockstep = lockstep;
    }

    @BranchPlan("spend")
    public Plan spend(Change change) {
        return send(change).atConfirm("spent", change.amount());
    }

    @BranchPlan("send")
    public Plan send(Change change) {
        if (change.amount() < 1) {
            throw new RefusedException("the amount must be positive");
        }
        return Plan.create().version(VERSION)
                .atTry("free", -change.amount()).atTry("held", change.amount()).atConfirm("held", -change.amount());
    }

    @BranchPlan("earn")
    public Plan earn(Change change) {
        return Plan.create().version(VERSION).atConfirm("free", change.amount());
    }

    /** Requires the property lockstep.client.urls. */
    @PostMapping("/transfers")
    public Outcome transfer(@RequestBody Transfer transfer) {
        return lockstep.getObject().execute(Transaction.withKey(transfer.number()).hashTag(transfer.from())
                .branch("from", "lockstep://credits/send", new Change(transfer.from(), transfer.amount()))
                .branch("to", "lockstep://credits/earn", new Change(transfer.to(), transfer.amount())));
    }

    public static void main(String[] args) {
        SpringApplication.run(CreditService.class, args);
    }
}
