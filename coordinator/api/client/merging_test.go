package client

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
)

func TestMergedReadsShareRequestsButNotFailures(t *testing.T) {
	for _, damaged := range []string{"", "7"} {
		var requests atomic.Int64
		serve := func(_ context.Context, _ string, in, out any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
			requests.Add(1)
			accounts, reply := in.(*ReadRequest).Accounts, out.(*apipb.ReadReply)
			for _, account := range accounts {
				value := &AccountValue{Account: account}
				if slices.Contains(accounts, damaged) {
					value.Error = "damaged"
				}
				reply.Values = append(reply.Values, value)
			}
			return nil
		}
		conn, err := grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(serve))
		if err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			m := (&Client{conn: conn}).MergeReads("payments")
			m.executing.Store(100)
			for range 100 {
				m.pacer.Observe(time.Second)
			}
			var wg sync.WaitGroup
			for i := range 20 {
				wg.Go(func() {
					id := strconv.Itoa(i)
					values, err := m.Read(t.Context(), &ReadRequest{Participant: "payments", Accounts: []string{"hot", id}})
					if err != nil || len(values) != 2 || values[1].Account != id || (values[1].Error != "") != (id == damaged) {
						t.Errorf("read %s: %v, %v", id, values, err)
					}
				})
				synctest.Wait()
			}
			wg.Wait()
			time.Sleep(time.Second) // The merger's last interval ends.
		})
		if damaged == "" && requests.Load() != 2 {
			t.Errorf("20 reads took %d requests", requests.Load())
		}
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
	}
}
