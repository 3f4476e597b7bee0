// Command restatepeer is the Restate service that bench-durable measures. It is a module of its own, so Lockstep does not depend on Restate.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"os"
	"strings"

	restate "github.com/restatedev/sdk-go"
	"github.com/restatedev/sdk-go/server"
)

var client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1024}}

func call(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(`{"account":"alice","amount":30}`))
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", url, response.Status)
	}
	return errors.Join(err, response.Body.Close())
}

// pay makes two tries at once and then two confirms at once, each as a durable step.
func pay(ctx restate.Context, participants string) (bool, error) {
	for _, op := range []string{"/try", "/confirm"} {
		step := func(ctx restate.RunContext) (bool, error) { return true, call(ctx, participants+op) }
		for _, future := range []restate.RunAsyncFuture[bool]{restate.RunAsync(ctx, step), restate.RunAsync(ctx, step)} {
			if _, err := future.Result(); err != nil {
				return false, err
			}
		}
	}
	return true, nil
}

func main() {
	listen := flag.String("listen", "127.0.0.1:9080", "address for the Restate server's calls")
	participants := flag.String("participants", "", "base URL of bench-participants")
	flag.Parse()
	handler := restate.NewServiceHandler(func(ctx restate.Context, _ restate.Void) (bool, error) { return pay(ctx, *participants) })
	logs := slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})
	log.Fatal(server.NewRestate().WithLogger(logs, true).Bind(restate.NewService("Payment").Handler("pay", handler)).Start(context.Background(), *listen))
}
