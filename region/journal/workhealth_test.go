//go:build servers

package journal

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestASequenceThatWasNotCopiedIsAdvanced(t *testing.T) {
	j := open(t, databases["postgres"](t))
	run := func(statement string) {
		t.Helper()
		if _, err := j.all[0].write.ExecContext(t.Context(), statement); err != nil {
			t.Fatal(err)
		}
	}
	mustAppend(t, j, payments("old", 50)...)
	run("ALTER TABLE lockstep_journal ALTER id RESTART")
	mustAppend(t, j, payments("colliding", 2)...)

	run("DELETE FROM lockstep_journal WHERE id < 10")
	run("ALTER TABLE lockstep_journal ALTER id RESTART")
	if err := j.AdvanceSequences(t.Context()); err != nil {
		t.Fatal(err)
	}
	newest := payments("newest", 1)
	mustAppend(t, j, newest...)
	var gid string
	if err := j.all[0].read.QueryRowContext(t.Context(), "SELECT gid FROM lockstep_journal ORDER BY id DESC LIMIT 1").Scan(&gid); err != nil || gid != string(newest[0].Gid) {
		t.Errorf("the highest id is that of %q: %v", gid, err)
	}
}

func TestAJournalThatRejectsAppendsHasAFaultAlthoughItsProbePasses(t *testing.T) {
	onEach(t, func(t *testing.T, address string) {
		j := open(t, address)
		if _, err := j.all[0].write.ExecContext(t.Context(), "ALTER TABLE lockstep_journal RENAME COLUMN progress TO renamed"); err != nil {
			t.Fatal(err)
		}
		for end := time.Now().Add(time.Minute); j.Fault() == nil; time.Sleep(200 * time.Millisecond) {
			appended, probed := j.Append(t.Context(), payments("p", 1)), j.CheckWritable(t.Context())
			if appended == nil || probed != nil || time.Now().After(end) {
				t.Fatalf("no fault; the append got %v, and the probe %v", appended, probed)
			}
		}
		if fault := j.Fault(); !strings.Contains(fault.Cause, "progress") {
			t.Errorf("the fault lacks the server's message: %+v", fault)
		}
	})
}

func TestSlowAppendsAreExplainedAlthoughTheProbePasses(t *testing.T) {
	t.Parallel()
	j := open(t, databases["postgres"](t))
	for _, statement := range []string{
		"CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(4); RETURN NULL; END'",
		"CREATE TRIGGER slow AFTER INSERT ON lockstep_journal EXECUTE FUNCTION slow()",
	} {
		_, err := j.all[0].write.ExecContext(t.Context(), statement)
		succeed(t, err)
	}
	appended := make(chan error, 1)
	appended <- nil
	for round := 0; !strings.Contains(j.SlowWrites(), "PgSleep"); time.Sleep(100 * time.Millisecond) {
		if len(appended) == 0 {
			continue
		}
		succeed(t, <-appended)
		succeed(t, j.CheckWritable(t.Context()))
		if round++; round > 10 {
			t.Fatal("the slow appends were not explained")
		}
		rows := payments(fmt.Sprint("slow", round), 1)
		go func() { appended <- j.Append(t.Context(), rows) }()
	}
	succeed(t, <-appended)
}
