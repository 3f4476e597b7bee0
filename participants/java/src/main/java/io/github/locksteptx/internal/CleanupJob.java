package io.github.locksteptx.internal;

import java.io.IOException;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.ssl.SslBundles;

/** Cleans every database's barrier periodically, if coordinators are configured for it. */
final class CleanupJob implements AutoCloseable {
    private static final Log LOG = LogFactory.getLog(CleanupJob.class);
    private static final Duration RETRY = Duration.ofMinutes(1);

    private final Shards shards;
    private final ParticipantProperties.Retention settings;
    /** Null if cleanup is off. */
    private final Floors floors;
    private final Thread thread = new Thread(this::loop, "lockstep-cleanup");
    private final AtomicLong deleted = new AtomicLong();
    private final AtomicLong failures = new AtomicLong();
    private volatile String state = "off";

    CleanupJob(Shards shards, ParticipantProperties participant, SslBundles bundles) {
        this.shards = shards;
        settings = participant.cleanup();
        floors = settings.urls().isEmpty() ? null : new Floors(participant, bundles);
    }

    void start() {
        if (floors == null) {
            LOG.info("Barrier rows are never deleted; set lockstep.participant.cleanup.urls to delete old ones");
            return;
        }
        state = "starting";
        thread.setDaemon(true);
        thread.start();
    }

    private void loop() {
        try {
            while (true) {
                Thread.sleep(runOnce() ? settings.interval().toMillis() : Math.min(RETRY.toMillis(), settings.interval().toMillis()));
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    /** Reports whether every database was cleaned. */
    boolean runOnce() throws InterruptedException {
        Map<Integer, Long> oldestUnfinished;
        try {
            oldestUnfinished = floors.fetch();
        } catch (IOException e) {
            fail("all databases", e);
            return false;
        }
        boolean complete = true;
        for (Shards.Shard shard : shards.all()) {
            try {
                shards.stores().require(null, false); // A floor in a restored database would refuse the replay of what it has lost.
                Cleanup pass = new Cleanup(shard, deleted);
                pass.timed(oldestUnfinished, settings.keep());
                pass.untimed(oldestUnfinished, settings.keepUntimed());
            } catch (RuntimeException e) {
                fail("database " + shard.name(), e);
                complete = false;
            }
        }
        if (complete) {
            state = "ok";
        }
        return complete;
    }

    private void fail(String where, Exception e) {
        LOG.warn("Barrier cleanup failed for " + where + " and will be retried", e);
        failures.incrementAndGet();
        state = "failed: " + e.getMessage();
    }

    long deleted() {
        return deleted.get();
    }

    long failures() {
        return failures.get();
    }

    String state() {
        return state;
    }

    @Override
    public void close() {
        thread.interrupt();
    }
}
