package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// sizes has the bytes of each table and index, summed over both regions. A table includes its TOAST data.
type sizes map[string]float64

func readSizes(ctx context.Context, d *proc.Deployment) (sizes, error) {
	all := sizes{}
	for _, r := range d.Regions {
		kinds := map[string]string{r.DB: "participant"}
		for _, url := range r.Journals() {
			kinds[url] = "journal"
		}
		for url, kind := range kinds {
			var name string
			var bytes float64
			err := bench.Query(ctx, url, `SELECT CASE relkind WHEN 'i' THEN 'index ' ELSE 'table ' END || oid::regclass::text, coalesce(pg_table_size(oid), 0)
				FROM pg_class WHERE relkind IN ('r', 'm', 'i') AND NOT relisshared AND relnamespace <> 'pg_toast'::regnamespace`,
				[]any{&name, &bytes}, func() { all[kind+" "+name] += bytes })
			if err != nil {
				return nil, err
			}
		}
	}
	return all, nil
}

func (s sizes) since(before sizes) sizes {
	growth := maps.Clone(s)
	for name, bytes := range before {
		growth[name] -= bytes
	}
	return growth
}

func (s sizes) total() (bytes float64) {
	for _, n := range s {
		bytes += n
	}
	return bytes
}

func (s sizes) print(payments float64) {
	fmt.Printf("\n%10s  growth in both regions\n", "bytes/pay")
	for _, name := range slices.SortedFunc(maps.Keys(s), func(a, b string) int { return cmp.Or(cmp.Compare(s[b], s[a]), cmp.Compare(a, b)) }) {
		if s[name] != 0 {
			fmt.Printf("%10.0f  %s\n", s[name]/payments, name)
		}
	}
}
