package journal

import (
	"context"
	"os"
	"path/filepath"
	"testing"
)

// The write-ahead log begins anew also where somebody always writes: otherwise it would grow until a writer has to empty it.
func TestTheLogStaysShortWhileOthersWrite(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "journal.db")
	j := open(t, "sqlite:"+file)
	rows := payments("log-", 30_000)
	written := make(chan error, 1)
	go func() {
		for ; len(rows) > 0; rows = rows[200:] {
			if err := j.Append(context.Background(), rows[:200]); err != nil {
				written <- err
				return
			}
		}
		written <- nil
	}()
	for writing := true; writing; {
		if err := j.all[0].checkpoint(context.Background()); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-written:
			if err != nil {
				t.Fatal(err)
			}
			writing = false
		default:
		}
	}
	size := func(name string) int64 {
		info, err := os.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	if log, all := size(file+"-wal"), size(file); all < 10<<20 || log > all {
		t.Errorf("the log has %d bytes, the file %d; nothing but the checkpoints keeps it from being several times as long", log, all)
	}
}
