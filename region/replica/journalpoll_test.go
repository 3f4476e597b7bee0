package replica

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/eventlog"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func withOptionalKafka(regions ...*area) {
	for _, a := range regions {
		a.shape = func(c *Config) { c.KafkaIsOptional = true }
		a.start()
	}
}

// awaitEnds waits until the region's own replicas would be given some rows.
func (a *area) awaitEnds(rows []engine.Row) {
	a.d.t.Helper()
	eventually(a.d.t, "the ends of "+a.name, func() string {
		ends := map[int]uint64{}
		a.service.Ends(func(origin, n int, seq uint64) {
			if origin == a.index {
				ends[n] = seq
			}
		})
		if i := slices.IndexFunc(rows, func(r engine.Row) bool { return ends[r.Slot] < r.Finish.Seq }); i >= 0 {
			return fmt.Sprintf("slot %d ends at %d, before %d", rows[i].Slot, ends[rows[i].Slot], rows[i].Finish.Seq)
		}
		return ""
	})
}

func TestReplicationContinuesWithoutKafka(t *testing.T) {
	t.Parallel()
	signal := func(sig syscall.Signal) func(*process) {
		return func(p *process) {
			if err := p.cmd.Process.Signal(sig); err != nil {
				p.t.Fatal(err)
			}
		}
	}
	for name, c := range map[string]struct{ fail, heal func(*process) }{
		"killed": {(*process).kill, (*process).start},
		"frozen": {signal(syscall.SIGSTOP), signal(syscall.SIGCONT)},
	} {
		t.Run(name, func(t *testing.T) {
			broker, east, west := withProcess(t)
			broker.start()
			withOptionalKafka(east, west)
			west.has(east.pay("before", 20))

			c.fail(broker)
			hot := east.tagged("hot", 0, fillEvents) // One slot needs several answers.
			east.append(hot...)
			rows := append(east.pay("during", 200), hot...)
			west.has(rows)
			east.awaitEnds(rows)
			west.quietly()
			eventually(t, "nothing is exposed", func() string {
				if st := east.service.Status(); st.Unpublished != 0 || st.Unacknowledged[west.name] != 0 {
					return fmt.Sprintf("%d unpublished, %v unacknowledged", st.Unpublished, st.Unacknowledged)
				}
				return ""
			})
			if len(east.service.Behind()) == 0 {
				t.Error("events count as published although Kafka lacks them")
			}

			eventually(t, "west says that it reads the journal", func() string {
				if origin := west.service.Status().Origins[0]; name == "killed" && !origin.ReadsJournal {
					return fmt.Sprintf("Kafka's error is %q", origin.KafkaError)
				}
				return ""
			})

			c.heal(broker)
			eventually(t, "Kafka gets the backlog", func() string {
				if behind := east.service.Behind(); len(behind) > 0 {
					return fmt.Sprint(len(behind), " slots are behind")
				}
				return ""
			})
			west.has(east.pay("after", 20))
			west.quietly()
		})
	}
}

func TestAnyCoordinatorServesTheNextEvents(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, d *deployment) {
		east, west := d.region("east"), d.region("west")
		rows := append(east.pay("spread", 100), east.tagged("hot", 0, 2*eventsPerSpan)...)
		east.append(rows[100:]...)
		east.make(east.journal).Mount(east.mux) // It publishes nothing, so it knows no slot's end.
		s, count := west.make(west.journal), 0
		for partition := range s.cfg.Partitions {
			events, err := s.nextEvents(t.Context(), s.origins[east.index], west.journal, partition)
			if err != nil {
				t.Fatal(err)
			}
			count += len(events)
		}
		if count != 2*len(rows) {
			t.Errorf("got %d events, want %d", count, 2*len(rows))
		}
	})
}

func TestAPollDropsEventsThatWouldStopASlot(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*origin, []record.Event){
		"a broken chain": func(_ *origin, events []record.Event) { events[2].Body = []byte("altered") },
		"a forced seal": func(o *origin, events []record.Event) {
			o.sealed(events[0].Slot, &slot.Seal{Epoch: slot.Epoch(events[0].Epoch), Seq: 2, Forced: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := &deployment{t: t, url: databaseOf["sqlite"], brokers: func(testing.TB) []string { return nil }}
			east, west := d.region("east"), d.region("west")
			events, s := eventsOf(east.tagged("one", 0, 3)), west.make(west.journal)
			spoil(s.origins[east.index], events)
			east.mux.HandleFunc(NextEventsPath, func(w http.ResponseWriter, _ *http.Request) {
				for i := range events {
					answer, err := appendEvent(nil, &events[i])
					if _, writeErr := w.Write(answer); err != nil || writeErr != nil {
						t.Error(err, writeErr)
					}
				}
			})
			got, err := s.nextEvents(t.Context(), s.origins[east.index], west.journal, events[0].Slot%s.cfg.Partitions)
			if err != nil || len(got) != 2 {
				t.Errorf("got %d events and %v, want the first two", len(got), err)
			}
		})
	}
}

func TestMalformedPositionsAreRefused(t *testing.T) {
	for _, list := range []string{"3", "3:", ":1", "-1:0", "1024:0", "3:-1", "3:9223372036854775807", "3:1,x"} {
		w := httptest.NewRecorder()
		new(Service).serveNextEvents(w, httptest.NewRequest(http.MethodGet, NextEventsPath+"?after="+list, nil))
		if w.Code != http.StatusBadRequest {
			t.Errorf("%q got %d", list, w.Code)
		}
	}
}

func TestKafkaIsNotCurrentWhileItRepeatsABacklog(t *testing.T) {
	fresh, repeated := eventlog.Message{Event: &record.Event{Gid: "new"}}, eventlog.Message{Event: &record.Event{}}
	beat := eventlog.Message{Beat: &eventlog.Beat{}}
	var poll journalPoll
	for i, step := range []struct {
		message   eventlog.Message
		isCurrent bool
	}{{beat, true}, {repeated, false}, {beat, false}, {repeated, false}, {fresh, true}, {beat, false}, {beat, true}} {
		if got := poll.isCurrent([]eventlog.Message{step.message}, func(e *record.Event) bool { return e.Gid == "new" }); got != step.isCurrent {
			t.Errorf("message %d: got %t", i, got)
		}
	}
}

func TestHeartbeatsDoNotPostponeAPollForEver(t *testing.T) {
	var poll journalPoll
	began := time.Now()
	poll.ended(began, nil)
	for second := range 10 {
		poll.postpone(began.Add(time.Duration(second) * time.Second))
	}
	if poll.due.After(began.Add(pollAnyway)) {
		t.Errorf("the next poll is due after %v", poll.due.Sub(began))
	}
}
