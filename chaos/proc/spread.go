package proc

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// Spread gives each region of the default topology two etcd clusters of one member, with a coordinator for each.
type Spread struct {
	// Journals and Wallets have the PostgreSQL databases of each region.
	Journals, Wallets [2][]string
}

// Journals returns the addresses of all of the journal's databases. Journal is the first.
func (r *Region) Journals() []string { return append([]string{r.Journal}, r.moreJournals...) }

// DBs returns the addresses of all of the wallets' databases. DB is the first.
func (r *Region) DBs() []string { return append([]string{r.DB}, r.moreDBs...) }

// EtcdClusters returns Etcd by cluster.
func (r *Region) EtcdClusters() [][]*Node {
	if r.isSpread {
		return slices.Collect(slices.Chunk(r.Etcd, 1))
	}
	return [][]*Node{r.Etcd}
}

// planSpread plans the stores of the ith region.
func (b *builder) planSpread(i int, r *Region) (tasks []task) {
	journals, wallets := b.cfg.Spread.Journals[i], b.cfg.Spread.Wallets[i]
	r.isSpread = true
	r.Journal, r.moreJournals = journals[0], journals[1:]
	r.DB, r.moreDBs = wallets[0], wallets[1:]
	for n, address := range journals {
		u, err := url.Parse(address)
		if err != nil {
			b.fail(fmt.Errorf("journal database %d of %s has no valid URL", n, r.Name))
			return nil
		}
		u.Host = b.via(&r.JournalLinks, fmt.Sprintf("%s/journal-%d", r.Name, n), u.Host)[0]
		r.linkedJournals = append(r.linkedJournals, u.String())
	}
	for n := range r.GRPC {
		var members []*Node
		tasks = append(tasks, b.planMembers(&members, fmt.Sprintf("etcd-%s-cluster%d", r.Name, n)))
		r.Etcd = append(r.Etcd, members...)
	}
	return tasks
}

// spreadFlags are the storeFlags of the coordinator that serves cluster n.
func (r *Region) spreadFlags(n int) []string {
	endpoints := listening(r.Etcd)
	flags := append(journalFlags(r.linkedJournals), "--etcd-endpoints", endpoints[n])
	for i, endpoint := range endpoints {
		flags = append(flags, "--etcd-clusters", fmt.Sprintf("%d=%s", i, endpoint))
	}
	return flags
}

func journalFlags(addresses []string) []string {
	if len(addresses) == 1 {
		return []string{"--journal-url", addresses[0]}
	}
	return []string{"--journal-databases", strings.Join(addresses, ",")}
}
