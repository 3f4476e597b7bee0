package proc

import (
	"errors"
	"io"
	"os"
	"path/filepath"
)

// KeepLogs copies the processes' output.
func KeepLogs(from, to string) error {
	logs, err := filepath.Glob(filepath.Join(from, "*.log"))
	for _, l := range logs {
		in, oerr := os.Open(l)
		if oerr != nil {
			return oerr
		}
		raw, rerr := io.ReadAll(io.LimitReader(in, 4<<20))
		err = errors.Join(err, rerr, in.Close(), os.WriteFile(filepath.Join(to, filepath.Base(l)), raw, 0o600))
	}
	return err
}
