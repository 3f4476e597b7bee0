//go:build servers

package journal

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNewConnectionsUseTheCredentialsInTheURLFile(t *testing.T) {
	onServers(t, func(t *testing.T, address string) {
		file := filepath.Join(t.TempDir(), "url")
		j, err := OpenFollowing(t.Context(), address, file)
		if err != nil {
			t.Fatal(err)
		}
		j.all[0].write.SetMaxIdleConns(0)
		connect := func(address string) error {
			return errors.Join(os.WriteFile(file, []byte(address+"\n"), 0o600), j.all[0].write.PingContext(t.Context()))
		}
		if err := connect(strings.Replace(address, "://", "://rotated", 1)); err == nil || !strings.Contains(err.Error(), "rotated") {
			t.Errorf("the new user was not tried: %v", err)
		}
		if err := errors.Join(connect(address), j.Close()); err != nil {
			t.Error(err)
		}
	})
}
