package redisbarrier

import (
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"
)

func TestAClusterClientNeedsAHashTag(t *testing.T) {
	client := redis.NewClusterClient(&redis.ClusterOptions{})
	for prefix, want := range map[string]error{"": errSharded, "a{}b": errSharded, "{pay}": nil} {
		if _, err := New(client, Options{Prefix: prefix}); !errors.Is(err, want) {
			t.Errorf("prefix %q: %v, want %v", prefix, err, want)
		}
	}
	if err := errors.Join(Migrate(t.Context(), client, Options{}), client.Close()); !errors.Is(err, errSharded) {
		t.Errorf("Migrate: %v", err)
	}
}
