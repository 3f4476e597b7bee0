package example;

import io.github.locksteptx.participant.RefusedException;
import io.github.locksteptx.participant.TccCancel;
import io.github.locksteptx.participant.TccConfirm;
import io.github.locksteptx.participant.TccTry;
import java.util.HashMap;
import java.util.Map;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;

/** Accounts with two TCC branches, debit and credit. Amounts are in minor units. */
@SpringBootApplication
@RestController
public class AccountService {
    private final JdbcTemplate db;

    /** The payload of both branches, and the body that opens an account. */
    public record Money(String account, long amount) { }

    AccountService(JdbcTemplate db) {
        this.db = db;
    }

    public static void main(String[] args) {
        SpringApplication.run(AccountService.class, args);
    }

    @TccTry("debit")
    public void hold(Money m) {
        if (m.amount() <= 0 || db.update("UPDATE account SET available = available - ?, held = held + ? WHERE id = ? AND available >= ?",
                m.amount(), m.amount(), m.account(), m.amount()) == 0) {
            throw new RefusedException("invalid amount, unknown account or insufficient funds");
        }
    }

    @TccConfirm("debit")
    public void spend(Money m) {
        db.update("UPDATE account SET held = held - ?, paid_out = paid_out + ? WHERE id = ?", m.amount(), m.amount(), m.account());
    }

    @TccCancel("debit")
    public void release(Money m) {
        db.update("UPDATE account SET held = held - ?, available = available + ? WHERE id = ?", m.amount(), m.amount(), m.account());
    }

    @TccTry("credit")
    public void verify(Money m) {
        if (m.amount() <= 0 || db.queryForList("SELECT id FROM account WHERE id = ?", m.account()).isEmpty()) {
            throw new RefusedException("invalid amount or unknown account");
        }
    }

    @TccConfirm("credit")
    public void deposit(Money m) {
        db.update("UPDATE account SET available = available + ?, paid_out = paid_out - ? WHERE id = ?", m.amount(), m.amount(), m.account());
    }

    /** The try reserved nothing. */
    @TccCancel("credit")
    public void discard() { }

    @PostMapping("/accounts")
    void open(@RequestBody Money m) {
        db.update("INSERT INTO account (id, available) VALUES (?, ?)", m.account(), m.amount());
    }

    /** Available funds by account, plus two totals that keep the sum constant. */
    @GetMapping("/balances")
    Map<String, Long> balances() {
        Map<String, Long> balances = new HashMap<>();
        db.query("SELECT id, available, held, paid_out FROM account", row -> {
            balances.put(row.getString("id"), row.getLong("available"));
            balances.merge("total:held", row.getLong("held"), Long::sum);
            balances.merge("total:paid-out", row.getLong("paid_out"), Long::sum);
        });
        return balances;
    }
}
