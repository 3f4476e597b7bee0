// Package format lists Lockstep's stored formats and checks their version markers.
//
// Unmarked data is version 1. A newer version or an unreadable marker is an error, and the caller must then leave the
// data alone. docs/reference/formats.md describes each marker.
package format

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Unmarked is the version of data that has no marker.
const Unmarked = 1

// Format is one kind of stored data.
type Format struct {
	// Name identifies the format in markers. It never changes.
	Name string
	// Title names the data in messages.
	Title string
	// Version is the newest version that this program supports.
	Version int
}

// The stored formats. The journal and the ledger take their versions from their numbered migrations instead.
var (
	RegionKeys   = Format{"region-keys", "the region's etcd", 1}
	ArbiterKeys  = Format{"arbiter-keys", "the arbiter", 1}
	EtcdDir      = Format{"etcd", "the embedded etcd directory", 1}
	ArbiterDir   = Format{"arbiter", "the arbiter member directory", 1}
	BrokerDir    = Format{"broker", "the embedded broker directory", 1}
	Identity     = Format{"identity", "the store identity", 1}
	Witness      = Format{"witness", "the turn of the region's stores", 1}
	Replication  = Format{"replication", "the progress of replication", 1}
	Archive      = Format{"archive", "the audit archive marker", 1}
	Record       = Format{"record", "the transaction record", 4}
	Topics       = Format{"topics", "the DTM topics in the arbiter", 1}
	Event        = Format{"event", "the event", 1}
	Barrier      = Format{"barrier", "the barrier schema", 1}
	RedisBarrier = Format{"redis-barrier", "the Redis barrier", 1}
	Snapshot     = Format{"snapshot", "the released slot snapshot", 1}
	Payment      = Format{"payment", "the payment schema", 1}
	Merchant     = Format{"merchant", "the merchant schema", 1}
	Inventory    = Format{"inventory", "the inventory schema", 1}
	Points       = Format{"points", "the points schema", 1}
	Replicated   = Format{"replicated", "the replicated accounts schema", 1}
	Shop         = Format{"shop", "the replicated payment schema", 3}
	Gateway      = Format{"gateway", "the gateway schema", 1}
	Definitions  = Format{"definitions", "the account definitions", 1}
	Blocks       = Format{"blocks", "the blocked accounts table", 1}
	Backup       = Format{"backup", "the backup", 1}
	ReconTables  = Format{"recon", "the reconciliation schema", 1}
	ReconDir     = Format{"recon-files", "the reconciliation directory", 1}

	// ParticipantStore is a participant's table lockstep_store, and Positions are what coordinators store about it.
	ParticipantStore = Format{"participant-store", "the database's identity table", 1}
	Positions        = Format{"positions", "the participants' positions", 1}

	// ShardIdentity replaces Identity in a region with several etcd clusters or journal databases, so that older releases refuse them.
	ShardIdentity = Format{"identity", "the store identity", 2}
	// EncryptedBackup replaces Backup for a backup whose files are encrypted.
	EncryptedBackup = Format{"backup", "the backup", 2}
	// ShardBackup replaces both for a backup with several journal databases or etcd clusters.
	ShardBackup = Format{"backup", "the backup", 3}
	// ShardBarrier replaces Barrier in each database of a participant that has several, for the same reason.
	ShardBarrier = Format{"barrier", "the barrier schema", 2}
	// CompactReplicated replaces Replicated in a database with compact rows. Snapshots and repairs keep version 1.
	CompactReplicated = Format{"replicated", "the replicated accounts schema", 2}
	// FoldedReplicated replaces both in a database that keeps slot digests and may have compacted entries.
	FoldedReplicated = Format{"replicated", "the replicated accounts schema", 3}
	// ReplacingReplicated replaces that in a database whose entries and outcomes stand for barrier rows.
	ReplacingReplicated = Format{"replicated", "the replicated accounts schema", 4}
	// JoinedShop and JoinedGateway replace Shop and Gateway in the databases of lockstep-participants payments.
	JoinedShop    = Format{"shop", "the replicated payment schema", 4}
	JoinedGateway = Format{"gateway", "the gateway schema", 2}
	// ExtendedShop replaces JoinedShop once a deployment has withdrawals and the other operations of that version.
	ExtendedShop = Format{"shop", "the replicated payment schema", 5}
	// AuditedShop replaces that once a deployment has authors, adjustments and the platform's book. It covers the gateway's documents too.
	AuditedShop = Format{"shop", "the replicated payment schema", 6}
	// LiveSnapshot replaces Snapshot for a release without history, which older releases must not adopt.
	LiveSnapshot = Format{"snapshot", "the released slot snapshot", 2}
)

var (
	// ErrNewer means that the data has a newer version than this program supports.
	ErrNewer = errors.New("written by a newer lockstep")
	// ErrMarker means that the version marker could not be read, so the data's version is unknown.
	ErrMarker = errors.New("cannot read the format version")
	// ErrNoKey means that the data is encrypted with a key that this process does not have.
	ErrNoKey = errors.New("an encryption key is missing")
)

// MustKeep reports whether err is about intact data that this process cannot read. Such data must not be skipped or repaired.
func MustKeep(err error) bool { return errors.Is(err, ErrNewer) || errors.Is(err, ErrNoKey) }

// Check returns ErrNewer if found is newer than f.Version, and ErrMarker if it is not a valid version.
// The message includes location, which may be empty.
func (f Format) Check(location string, found int) error {
	switch {
	case found < Unmarked:
		return f.Unreadable(location, fmt.Errorf("%d is not a version number", found))
	case found > f.Version:
		return fmt.Errorf("%s was %w: found format version %d, this program supports up to version %d; nothing was changed in it; "+
			"run a release that supports version %d (see docs/upgrading.md)", f.describe(location), ErrNewer, found, f.Version, found)
	}
	return nil
}

// CheckText is Check for a marker that holds a decimal number. It ignores surrounding white space and a UTF-8 byte order mark.
func (f Format) CheckText(location, marker string) error {
	found, err := strconv.Atoi(strings.TrimSpace(strings.TrimPrefix(marker, "\ufeff")))
	if err != nil {
		return f.Unreadable(location, fmt.Errorf("%.40q is not a version number", marker))
	}
	return f.Check(location, found)
}

// CheckJSON is Check for a JSON object whose marker is the field "version". It does not interpret the other fields.
func (f Format) CheckJSON(location string, object []byte) error {
	marker := struct{ Version int }{Unmarked}
	if err := json.Unmarshal(object, &marker); err != nil {
		return f.Unreadable(location, err)
	}
	return f.Check(location, marker.Version)
}

// Unreadable returns an ErrMarker that wraps cause.
func (f Format) Unreadable(location string, cause error) error {
	return fmt.Errorf("%w of %s: %w; nothing was changed in it; make the marker readable or restore it from a backup (see docs/upgrading.md)",
		ErrMarker, f.describe(location), cause)
}

func (f Format) describe(location string) string {
	if location == "" {
		return f.Title
	}
	return f.Title + " (" + location + ")"
}
