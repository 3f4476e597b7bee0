package schedules

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// This file has the outside service that accepts no message, and checks that the coordinators keep its messages.

// failingReceiver answers 503 to every message.
type failingReceiver struct {
	address string

	mu sync.Mutex
	// refusals counts the calls by the transaction's gid.
	refusals map[string]int
}

func (r *failingReceiver) start() (stop func() error) {
	r.refusals = map[string]int{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.refusals[req.URL.Query().Get("transfer")]++
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	r.address = server.Listener.Addr().String()
	return func() error { server.Close(); return nil }
}

func (r *failingReceiver) messageOf(gid string) client.Message {
	return client.Message{ID: "notice", URL: "http://" + r.address + "/notices?transfer=" + url.QueryEscape(gid), Payload: []byte("{}")}
}

func (r *failingReceiver) read() map[string]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.refusals)
}

// onlyMessagesWait fails unless the committing transactions are exactly the committed transfers. Every request must have its outcome.
func (p *player) onlyMessagesWait(ctx context.Context) error {
	waiting := map[string]bool{}
	for i, coordinator := range p.standing.coordinators {
		query := &apipb.ListRequest{Phases: []apipb.Phase{apipb.Phase_PHASE_COMMITTING}}
		for hasMore := true; hasMore; hasMore = query.GetPageToken() != "" {
			page, next, err := coordinator.List(ctx, query)
			if err != nil {
				return fmt.Errorf("list the committing transactions of %s: %w", regionNames[i], err)
			}
			for _, tx := range page {
				waiting[tx.GetGid()] = true
			}
			query.PageToken = next
		}
	}
	return checkMessages(p.orders, waiting, p.standing.receiver.read())
}

// checkMessages requires that the messages of the committed transfers, and only those, were sent and still wait.
func checkMessages(orders []*order, waiting map[string]bool, refusals map[string]int) error {
	committed := map[string]bool{}
	for _, o := range orders {
		if o.name != customerTransfer.name || !slices.ContainsFunc(o.Answers, isCommit) {
			continue
		}
		committed[o.Key] = true
		if refusals[o.Key] == 0 {
			return fmt.Errorf("the message of %s was never sent", o.Key)
		}
		if !waiting[o.Key] {
			return fmt.Errorf("no region has the undelivered message of %s", o.Key)
		}
	}
	for gid := range waiting {
		if !committed[gid] {
			return fmt.Errorf("%s is unfinished, and has no message for the outside service", gid)
		}
	}
	for gid := range refusals {
		if !committed[gid] {
			return fmt.Errorf("the message of %s was sent without a commit", gid)
		}
	}
	return nil
}
