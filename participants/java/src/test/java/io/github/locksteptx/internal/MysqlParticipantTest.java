package io.github.locksteptx.internal;

import io.github.locksteptx.fixture.Server;

class MysqlParticipantTest extends ParticipantTest {
    @Override
    Server server() {
        return Server.MYSQL;
    }

    /** The server refreshes this table only after 100 ms without a read. */
    @Override
    String waitingSessions(String schema) {
        return "SELECT count(*) FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT' AND trx_query LIKE '%" + schema + "%'";
    }

    /** A deadlock has the same effect. */
    @Override
    String loseTransaction() {
        return "ROLLBACK";
    }
}
