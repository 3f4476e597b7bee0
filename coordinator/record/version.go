package record

import (
	"errors"
	"fmt"
	"math"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/lockstep-tx/lockstep/region/format"
)

// versionField is format_version in Record, Closed, Progress and Event. Version 1 omits the field, because chain hashes
// and fingerprints cover the encoded bytes.
const versionField protowire.Number = 1000

// checkVersion checks the version of an encoded message. It scans the wire format, because a newer message may not
// unmarshal with this program's schema. Malformed bytes elsewhere in the message are left for the decoder to report.
func checkVersion(f format.Format, message []byte) error {
	for len(message) > 0 {
		field, wireType, n := protowire.ConsumeTag(message)
		if n < 0 {
			return nil
		}
		message = message[n:]
		if field == versionField {
			version, n := protowire.ConsumeVarint(message)
			if wireType != protowire.VarintType || n < 0 || version > math.MaxInt32 {
				return fmt.Errorf("%w: %w", ErrCorrupt, f.Unreadable("", errors.New("format_version is not a version number")))
			}
			if err := f.Check("", max(int(version), format.Unmarked)); err != nil {
				return err
			}
		}
		if n = protowire.ConsumeFieldValue(field, wireType, message); n < 0 {
			return nil
		}
		message = message[n:]
	}
	return nil
}
