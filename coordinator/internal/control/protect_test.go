package control

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/region/topology"
)

func TestTheProtectionNeedsACheckpointOfEveryRegion(t *testing.T) {
	file := &topology.File{Regions: map[string]topology.Region{"east": {}, "west": {}}}
	errChanged := errors.New("a binding has changed")
	var regions []string
	checkpointedIn := func(_ context.Context, region string, work func() error) error {
		if regions = append(regions, region); len(regions) == len(file.Regions) {
			return errChanged
		}
		return work()
	}
	err := (&Service{File: file}).Unattended("m", Hooks{CheckpointedIn: checkpointedIn}, nil).catchUpAll(t.Context())
	if slices.Sort(regions); !errors.Is(err, errChanged) || !slices.Equal(regions, []string{"east", "west"}) {
		t.Errorf("the checkpoints of %v give %v", regions, err)
	}
}
