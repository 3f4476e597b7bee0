package record

import (
	"bytes"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/encoding/protowire"
)

// This file compresses the parts of a record that the journal keeps: the closed part once it is decided, and the progress
// part once it is finished. A part is compressed once, before it is numbered, so hash chains and replication see only the result.
//
// A compressed part is a protobuf message with exactly these fields, in this order:
//
//	uint32 format_version = 1000; // 3
//	bytes compressed = 1002;      // one Zstandard frame
//
// Encrypted parts are not compressed, because their length would then reveal something about their content.

// CompressedFormat is the first record format with compressed parts.
const CompressedFormat = 3

const (
	compressedField = 1002
	// minCompressed is the size below which a frame's overhead outweighs the saving.
	minCompressed = 128
	// maxExpanded is far above the largest record. It bounds the memory for a damaged frame.
	maxExpanded = 64 << 20
)

var compressedHeader = protowire.AppendTag(
	protowire.AppendVarint(protowire.AppendTag(nil, versionField, protowire.VarintType), CompressedFormat), compressedField, protowire.BytesType)

var compressing atomic.Bool

// SetFormat sets the newest record format that this process may write. Every reader in the deployment must support it.
func SetFormat(version int) { compressing.Store(version >= CompressedFormat) }

// Searchable reports whether a stored part contains its texts as they are. If not, searching its bytes says nothing.
func Searchable(stored []byte) bool {
	return !Encrypted(stored) && !bytes.HasPrefix(stored, compressedHeader)
}

var zstdEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(64<<10),
		zstd.WithAllLitEntropyCompression(true))
})

var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) { return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxExpanded)) })

// compress returns the final form of an encoded part. It passes on encodeErr.
func compress(part []byte, encodeErr error) ([]byte, error) {
	if encodeErr != nil || !compressing.Load() || len(part) < minCompressed || Encrypted(part) {
		return part, encodeErr
	}
	encoder, err := zstdEncoder()
	if err != nil {
		return nil, fmt.Errorf("compress a record: %w", err)
	}
	stored := protowire.AppendBytes(bytes.Clone(compressedHeader), encoder.EncodeAll(part, make([]byte, 0, len(part))))
	if len(stored) >= len(part) {
		return part, nil
	}
	return stored, nil
}

// expand reverses compress. It returns any other part as it is.
func expand(stored []byte) ([]byte, error) {
	field, compressed := bytes.CutPrefix(stored, compressedHeader)
	if !compressed {
		return stored, nil
	}
	frame, n := protowire.ConsumeBytes(field)
	if n != len(field) || len(frame) == 0 {
		return nil, fmt.Errorf("%w: a compressed part has the wrong length", ErrCorrupt)
	}
	decoder, err := zstdDecoder()
	if err != nil {
		return nil, fmt.Errorf("expand a record: %w", err)
	}
	part, err := decoder.DecodeAll(frame, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: a compressed part: %w", ErrCorrupt, err)
	}
	return part, nil
}
