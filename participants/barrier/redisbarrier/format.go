package redisbarrier

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/redis/go-redis/v9"

	"github.com/lockstep-tx/lockstep/region/format"
)

func (o Options) markerKey() string { return o.Prefix + ":format" }

// CheckFormat returns format.ErrNewer if the barrier's keys have a newer version. It only reads.
// Migrate includes this check; a program that does not migrate should call CheckFormat at startup.
func CheckFormat(ctx context.Context, client redis.UniversalClient, o Options) error {
	o, err := o.checked()
	if err != nil {
		return err
	}
	key := o.markerKey()
	marker, err := client.Get(ctx, key).Result()
	switch {
	case errors.Is(err, redis.Nil):
		return nil
	case redis.HasErrorPrefix(err, "NOPERM"):
		// An ACL gives this error whether or not the key exists.
		slog.Warn("the format version was not checked; allow this Redis user to read the key", "store", format.RedisBarrier.Title, "key", key)
		return nil
	case err != nil:
		return format.RedisBarrier.Unreadable("key "+key, err)
	}
	return format.RedisBarrier.CheckText("key "+key, marker)
}

// prepareFormat checks the marker and adds it if it is missing.
// If an ACL forbids that, the keys stay unmarked, which also means version 1.
func prepareFormat(ctx context.Context, client redis.UniversalClient, o Options) error {
	if err := CheckFormat(ctx, client, o); err != nil {
		return err
	}
	if err := client.SetNX(ctx, o.markerKey(), format.Unmarked, 0).Err(); err != nil && !redis.HasErrorPrefix(err, "NOPERM") {
		return fmt.Errorf("write the format version to key %s: %w", o.markerKey(), err)
	}
	return nil
}
