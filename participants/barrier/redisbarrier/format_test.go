//go:build servers

package redisbarrier_test

import (
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockstep-tx/lockstep/participants/barrier/redisbarrier"
	"github.com/lockstep-tx/lockstep/region/format"
)

func TestMigrateChecksTheFormat(t *testing.T) {
	ctx, f := t.Context(), open(t, redisbarrier.Options{})
	key, fence, options := f.name+":format", f.name+":fence:0", redisbarrier.Options{Prefix: f.name}
	if err := f.client.Del(ctx, fence).Err(); err != nil {
		t.Fatal(err)
	}
	for marker, want := range map[string]error{"2": format.ErrNewer, "two": format.ErrMarker} {
		if err := f.client.Set(ctx, key, marker, 0).Err(); err != nil {
			t.Fatal(err)
		}
		if err := redisbarrier.Migrate(ctx, f.client, options); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", marker, err, want)
		}
		if n, err := f.client.Exists(ctx, fence).Result(); n != 0 || err != nil {
			t.Errorf("%q: the missing fence was written (%v)", marker, err)
		}
	}
	if err := f.client.Del(ctx, key).Err(); err != nil {
		t.Fatal(err)
	}
	if err := redisbarrier.Migrate(ctx, f.client, options); err != nil {
		t.Fatal(err)
	}
	if marker, err := f.client.Get(ctx, key).Result(); marker != "1" || err != nil {
		t.Errorf("unmarked keys got marker %q (%v), want 1", marker, err)
	}
}

func TestFormatCheckNeedsNoNewACL(t *testing.T) {
	f := open(t, redisbarrier.Options{})
	if err := f.client.Do(t.Context(), "ACL", "SETUSER", f.name, "on", ">test", "+@all", "~"+f.name+":fence:*").Err(); err != nil {
		t.Fatal(err)
	}
	server := f.client.Options()
	user := redis.NewClient(&redis.Options{Addr: server.Addr, DB: server.DB, Username: f.name, Password: "test"})
	err := redisbarrier.Migrate(t.Context(), user, redisbarrier.Options{Prefix: f.name})
	if err := errors.Join(err, user.Close(), f.client.Do(t.Context(), "ACL", "DELUSER", f.name).Err()); err != nil {
		t.Error(err)
	}
}
