package scenario

import (
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/fault"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// Nightly are the scenarios that take too long for each pull request, in the order in which they run.
func Nightly() []Scenario {
	return slices.Concat([]Scenario{
		{ID: "M2", Title: "cancels whose tries never arrive", Fault: fault.CancelFirst(false), Hold: 2 * time.Second, Arms: armed("I3"), TryLimit: 500 * time.Millisecond},
		{ID: "P2-postgres", Title: "SIGKILL of the coordinator at each phase of a transaction, with wallets on PostgreSQL", Fault: fault.Phases{}, Hold: 500 * time.Millisecond, Arms: armed("I3", "I5", "I6", "I8", "I9"), Own: OnPostgreSQL, Brokers: true},
		{ID: "P3", Title: "all processes of a region are killed at once", Fault: fault.Region(), Hold: time.Second, Arms: armed("I3", "I8"), Crash: true},
		{ID: "P5", Title: "a participant is killed between its commit and its response", Fault: fault.Participant(), Hold: time.Second, Arms: armed("I3", "I8"), Crash: true},
		{ID: "P6", Title: "the wallets' PostgreSQL server is killed", Fault: fault.DatabaseKilled{}, Hold: time.Second, Arms: armed("I3", "I8"), Own: OnPostgreSQL, Crash: true},
		{ID: "P7", Title: "the wallets' MariaDB server is killed", Fault: fault.DatabaseKilled{}, Hold: time.Second, Arms: armed("I3", "I8"), Own: OnMariaDB, Crash: true},
		{ID: "P8", Title: "the broker is killed", Fault: fault.Broker(false), Hold: 3 * time.Second, Arms: armed("I3", "I9", "I10")},
		{ID: "P8-pause", Title: "the broker is paused", Fault: fault.Broker(true), Hold: 3 * time.Second, Arms: armed("I3", "I9", "I10")},
		{ID: "P11", Title: "a rolling restart of a region's coordinators", Fault: fault.Rolling{}, Arms: armed("I3"), Pair: true},
		{ID: "P11-mixed", Title: "a rolling upgrade of a region's coordinators from the previous version, and a rollback", Fault: fault.Mixed{}, Hold: time.Second, Arms: armed("I3"), Pair: true, Previous: true},
		{ID: "S1", Title: "a region's etcd loses its quorum", Fault: fault.NoQuorum(false), Hold: 2 * time.Second, Arms: armed("I3", "I8", "I12"), Pair: true, Three: true, Crash: true},
		{ID: "S2", Title: "the arbiter loses its quorum, and the regions must keep serving", Fault: fault.NoQuorum(true), Hold: 2 * time.Second, Arms: armed("I3", "I12"), Three: true},
		{ID: "N4", Title: "a five-member arbiter is partitioned, with its leader in the minority", Fault: fault.Halves(), Hold: time.Second, Arms: armed("I3", "I12"), Five: true},
		{ID: "N5", Title: "a five-member arbiter is partitioned, and one member reaches both sides", Fault: fault.Bridge(), Hold: time.Second, Arms: armed("I3"), Five: true},
		{ID: "N6", Title: "a five-member arbiter is partitioned so that each member reaches a different majority", Fault: fault.Ring(), Hold: time.Second, Arms: armed("I3"), Five: true},
		{ID: "N9", Title: "a one-way partition between the regions", Fault: fault.Weather{Title: "one-way-between-regions", OneWay: true}, Hold: 4 * time.Second, Arms: armed("I3", "I9", "I10")},
		{ID: "N10", Title: "the link between the regions flaps", Fault: fault.Weather{Title: "flapping-between-regions", Flap: true}, Hold: 2 * time.Second, Arms: armed("I3")},
		{ID: "N11", Title: "80 to 250 ms of latency between the regions", Fault: fault.WAN(), Hold: 3 * time.Second, Arms: armed("I3")},
		{ID: "N12", Title: "the link between the regions is limited to 256 kbit/s", Fault: fault.Thin(), Hold: 3 * time.Second, Arms: armed("I3", "I9", "I10")},
		{ID: "N13", Title: "connections between the regions are reset repeatedly", Fault: fault.Weather{Title: "reset-storm", Flap: true, Refuse: true}, Hold: 3 * time.Second, Arms: armed("I3")},
		{ID: "N15", Title: "connections are reset in the middle of a message, or left half open", Fault: fault.Torn{}, Hold: 2 * time.Second, Arms: armed("I3")},
		{ID: "N16", Title: "a participant's responses are up to 5 s late", Fault: fault.Gray{}, Hold: 2 * time.Second, Arms: armed("I3"), TryLimit: 2 * time.Second},
		{ID: "N16-storm", Title: "a participant's responses are up to 5 s late, and clients retry every 250 ms", Fault: fault.Gray{}, Hold: 2 * time.Second, Arms: armed("I3"), TryLimit: 2 * time.Second, Storm: true},
		{ID: "N17", Title: "the broker's acknowledgements are lost", Fault: fault.Unacknowledged{}, Hold: time.Second, Arms: armed("I3", "I9", "I10"), Brokers: true},
		{ID: "N18", Title: "a coordinator is permanently unable to receive, and the others must finish its work", Fault: fault.Outside{}, Arms: armed("I3"), Pair: true},
		{ID: "N19", Title: "links are stalled one by one, and released in another order", Fault: fault.Swizzle{}, Hold: 2 * time.Second, Arms: armed("I3", "I9", "I10"), Brokers: true},
		{ID: "N20", Title: "20% packet loss between the regions", Fault: fault.Weather{Title: "packet-loss", Loss: 20}, Hold: 4 * time.Second, Arms: armed("I3")},
		{ID: "N20-5", Title: "5% packet loss between the regions", Fault: fault.Weather{Title: "packet-loss-5", Loss: 5}, Hold: 4 * time.Second, Arms: armed("I3")},
		{ID: "S3", Title: "etcd's history is compacted while a coordinator watches it", Fault: fault.Compacted{}, Hold: time.Second, Arms: armed("I3", "I12"), Pair: true},
		{ID: "N8-20s", Title: "the regions are partitioned from each other for 20 s", Fault: fault.Between{}, Hold: 20 * time.Second, Arms: armed("I3", "I9", "I10")},
		{ID: "N3", Title: "a coordinator can receive but not send", Fault: deposed(fault.IsolateOneWay{Outbound: true}, true), Hold: time.Second, Arms: armed("I3", "I11"), Pair: true},
		{ID: "K2", Title: "power loss on all of a region's volumes", Fault: fault.PowerCut{}, Hold: 500 * time.Millisecond, Arms: armed("I3", "I8"), Crash: true,
			Volumes: [][]string{{proc.Wallet, proc.Coordinator, proc.Broker}}},
		{ID: "K3", Title: "a participant's or the coordinator's disk is full", Fault: fault.DiskFull{}, Hold: 2 * time.Second, Arms: armed("I3"), Volumes: [][]string{{proc.Wallet}, {proc.Coordinator}}},
		{ID: "K4", Title: "syncs of a participant's or the coordinator's disk fail, and unsynced data is lost", Fault: fault.SyncFails{}, Hold: time.Second, Arms: armed("I3", "I8"), Crash: true,
			Volumes: [][]string{{proc.Wallet}, {proc.Coordinator}}, Syncs: true},
		{ID: "K7", Title: "each sync of a participant's or the coordinator's disk takes 500 ms longer", Fault: fault.SyncSlow{}, Hold: 3 * time.Second, Arms: armed("I3"),
			Volumes: [][]string{{proc.Wallet}, {proc.Coordinator}}, Syncs: true},
		{ID: "C1", Title: "a region's clock jumps forward by 11 ms to 288 s, and back", Fault: fault.Clock{Title: "clock-bump"}, Hold: 3 * time.Second, Arms: armed("I3"), Clocks: true},
		{ID: "C1-behind", Title: "a coordinator starts with its clock 1.1 to 288 s behind the others", Fault: fault.Clock{Title: "clock-behind", Behind: true}, Hold: 3 * time.Second, Arms: armed("I3"), Pair: true, Clocks: true},
		{ID: "C3", Title: "a region's clock jumps forward by an hour, and back", Fault: fault.Clock{Title: "clock-an-hour-ahead", By: time.Hour}, Hold: 3 * time.Second, Arms: armed("I3"), Pair: true, Clocks: true},
		{ID: "C2", Title: "the clock of the wallets' PostgreSQL server oscillates by seconds", Fault: fault.Strobed{}, Hold: 2 * time.Second, Arms: armed("I3"), Own: OnPostgreSQL, Skew: true},
		{ID: "C2-mariadb", Title: "the clock of the wallets' MariaDB server oscillates by seconds", Fault: fault.Strobed{}, Hold: 2 * time.Second, Arms: armed("I3"), Own: OnMariaDB, Skew: true},
		{ID: "C4", Title: "the clock of the wallets' PostgreSQL server is minutes off, in each direction", Fault: fault.Skewed{}, Hold: 2 * time.Second, Arms: armed("I3"), Own: OnPostgreSQL, Skew: true},
		{ID: "C4-mariadb", Title: "the clock of the wallets' MariaDB server is minutes off, in each direction", Fault: fault.Skewed{}, Hold: 2 * time.Second, Arms: armed("I3"), Own: OnMariaDB, Skew: true},
		{ID: "K5", Title: "a bit is flipped in an etcd member's log or database; the damage must be detected, and the member is replaced", Fault: fault.Replaced{Flip: true}, Hold: time.Second, Arms: armed("I3"), Pair: true, Three: true},
		{ID: "K6", Title: "an etcd member's log or database is truncated; the member catches up or is replaced", Fault: fault.Truncated{}, Hold: time.Second, Arms: armed("I3", "I8"), Pair: true, Three: true, Crash: true},
		{ID: "O1", Title: "a member of a region's etcd is lost with its disk, and replaced", Fault: fault.Replaced{}, Hold: time.Second, Arms: armed("I3"), Pair: true, Three: true},
		{ID: "O2", Title: "a member of a region's etcd lags, and catches up from a snapshot", Fault: fault.Lagging{}, Hold: 500 * time.Millisecond, Arms: armed("I3"), Pair: true, Three: true},
		{ID: "O3-at-risk", Title: "a failover under --at-risk limit; money that an account spends twice is settled through the suspense account", Fault: fault.Overspent{}, Hold: time.Second, Arms: armed("I3", "I8"), Crash: true, Lost: true, AtRisk: true},
		{ID: "O4", Title: "a region loses its disks, and is failed over, rebuilt and failed back", Fault: fault.Rebuilt{}, Hold: 2 * time.Second, Arms: armed("I3", "I8"), Crash: true, Lost: true, Files: true},
		{ID: "K9-head", Title: "a topic is truncated before it was read", Fault: fault.HeadLost(), Hold: time.Second, Arms: armed("I3", "I9", "I10")},
		{ID: "K9-tail", Title: "a broker is restored from older data", Fault: fault.TailLost(), Hold: time.Second, Arms: armed("I3", "I9", "I10")},
		{ID: "K9-new", Title: "a topic is deleted and created again", Fault: fault.Recreated(), Hold: time.Second, Arms: armed("I3", "I9", "I10")},
		{ID: "M5", Title: "a topic is read again from the start", Fault: fault.Replayed{}, Hold: time.Second, Arms: armed("I3")},
		{ID: "M7", Title: "a malformed event stops one slot, and the others must continue", Fault: fault.Poisoned{}, Hold: 10 * time.Second, Arms: armed("I3", "I9", "I10")},
		{ID: "S4", Title: "a region's etcd is full and refuses writes", Fault: fault.NoSpace{}, Hold: 4 * time.Second, Arms: armed("I3"), Pair: true},
		{ID: "S5", Title: "a running coordinator's lease is revoked", Fault: fault.LeaseLost{}, Hold: time.Second, Arms: armed("I3"), Pair: true},
		{ID: "M4", Title: "events are reordered and duplicated", Fault: fault.Disordered(), Hold: time.Second, Arms: armed("I3", "I9", "I10")},
		{ID: "R26", Title: "drift is injected during a scan", Fault: fault.Repaired{Accounts: 3, During: true}, Arms: armed("I3", "I13"), Drift: true},
		{ID: "R27", Title: "drift is injected while drift watch runs, which must report it", Fault: fault.Canary{}, Arms: armed("I3"), Drift: true},
		{ID: "X1", Title: "one to four random overlapping faults, first draw", Fault: fault.Sink{Draw: 1}, Arms: armed("I3"), Pair: true, Three: true, Brokers: true, TryLimit: 2 * time.Second},
		{ID: "X1-2", Title: "one to four random overlapping faults, second draw", Fault: fault.Sink{Draw: 2}, Arms: armed("I3"), Pair: true, Three: true, Brokers: true, TryLimit: 2 * time.Second},
		{ID: "X1-3", Title: "one to four random overlapping faults, third draw", Fault: fault.Sink{Draw: 3}, Arms: armed("I3"), Pair: true, Three: true, Brokers: true, TryLimit: 2 * time.Second},
	}, retryScenarios(), spreadScenarios())
}
