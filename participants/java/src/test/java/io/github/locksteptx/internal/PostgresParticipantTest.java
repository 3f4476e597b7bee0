package io.github.locksteptx.internal;

import io.github.locksteptx.fixture.Server;

class PostgresParticipantTest extends ParticipantTest {
    @Override
    Server server() {
        return Server.POSTGRES;
    }

    @Override
    String waitingSessions(String schema) {
        return "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND application_name = 'PostgreSQL JDBC Driver'";
    }

    @Override
    String loseTransaction() {
        return "SELECT 1 / 0";
    }
}
