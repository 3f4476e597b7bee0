package sweep

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

// newWorld prepares deployment n of a sweep.
func newWorld(o Options, bed Bed, n int) *world {
	return &world{o: o, bed: bed, dir: filepath.Join(o.Dir, fmt.Sprintf("sweep-%d", n+1)), log: history.New(), rnd: rand.New(rand.NewPCG(o.Seed, uint64(n))),
		home: map[string]int{}, ops: map[string]history.Op{}, taken: map[string]bool{}, takenGids: map[string]bool{}, false: map[string]string{},
		lagged: map[string]bool{}, spoiled: map[string]bool{}, truncated: map[string]bool{}}
}

// runToEnd is run. After an error, a seed that still had time counts as neither found nor missed.
func (w *world) runToEnd(ctx context.Context, each, quiet int, res *Result) error {
	err := w.run(ctx, each, quiet, res)
	for _, s := range w.seeds {
		if err != nil && !s.over() && !w.given(s) {
			s.SeenBy = nil
		}
	}
	return err
}

// startApart starts Options.Apart as deployment n. It returns the options for the other deployments, and a function that
// waits for this one and adds it to the result.
func startApart(ctx context.Context, o Options, n int) (Options, func(*Result)) {
	if o.Apart == nil || len(o.Classes) > 0 || o.Each < 1 || o.Each > PerDeployment {
		return o, func(*Result) {}
	}
	own := o
	for i := range classes {
		if id := string(classes[i].id); classes[i].apart {
			own.Classes = append(own.Classes, id)
		} else {
			o.Classes = append(o.Classes, id)
		}
	}
	w, done := newWorld(own, *own.Apart, n), make(chan error, 1)
	go func() { done <- w.runToEnd(ctx, own.Each, 0, nil) }()
	return o, func(res *Result) {
		if err := <-done; err != nil {
			res.Harness = cmp.Or(res.Harness, err.Error())
		}
		res.add(w)
	}
}
