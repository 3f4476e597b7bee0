package server

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/internal/encryption"
)

// openKeyset loads the keyset for the whole process, and follows its file until the server closes.
func (s *Server) openKeyset(context.Context) error {
	if s.cfg.Keyset == "" {
		return nil
	}
	if err := encryption.Use(s.cfg.Keyset, s.cfg.KeysetReadOnly, s.log); err != nil {
		return fmt.Errorf("keyset: %w", err)
	}
	closed := make(chan struct{})
	s.onClose(func() error { close(closed); return nil })
	go func() {
		for {
			select {
			case <-time.After(time.Second):
				encryption.Refresh()
			case <-closed:
				return
			}
		}
	}()
	return nil
}
