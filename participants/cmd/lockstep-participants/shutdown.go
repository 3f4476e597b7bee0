package main

import (
	"context"
	"log/slog"
	"net/http"
	"time"
)

// delayShutdown returns a context that ends some time after signalled. Load balancers need that time to stop sending requests.
func delayShutdown(signalled context.Context, delay time.Duration, log *slog.Logger) (context.Context, context.CancelFunc) {
	serving, stop := context.WithCancel(context.WithoutCancel(signalled))
	go func() {
		defer stop()
		select {
		case <-signalled.Done():
		case <-serving.Done():
			return
		}
		if delay > 0 {
			log.Info("stopping: /readyz fails, and requests are served until --shutdown-delay has passed", "delay", delay)
		}
		select {
		case <-time.After(delay):
		case <-serving.Done():
		}
	}()
	return serving, stop
}

// unreadyAfter fails /readyz once signalled has ended, and passes every other request on.
func unreadyAfter(signalled context.Context, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if signalled.Err() != nil {
			w.Header().Set("Connection", "close") // The client's next request then goes to another process.
			if r.URL.Path == "/readyz" {
				http.Error(w, "the service is stopping", http.StatusServiceUnavailable)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}
