package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// addressFiles is the type of a flag such as --db-file. It supplies the flag of the same name without "-file".
type addressFiles []string

// BeforeResolve is kong's hook.
func (addressFiles) BeforeResolve(ctx *kong.Context, trace *kong.Path) error {
	name := strings.TrimSuffix(trace.Flag.Name, "-file")
	if slices.ContainsFunc(ctx.Path, func(p *kong.Path) bool { return p.Flag != nil && p.Flag.Name == name }) {
		return fmt.Errorf("set either --%[1]s or --%[1]s-file", name)
	}
	var addresses []any
	for _, path := range ctx.FlagValue(trace.Flag).(addressFiles) {
		address, err := sqlconn.ReadAddress(path)
		if err != nil {
			return fmt.Errorf("--%s-file: %w", name, err)
		}
		addresses = append(addresses, address)
	}
	ctx.AddResolver(kong.ResolverFunc(func(_ *kong.Context, _ *kong.Path, flag *kong.Flag) (any, error) {
		switch {
		case flag.Name != name:
			return nil, nil
		case flag.IsSlice():
			return addresses, nil
		case len(addresses) > 1:
			return nil, fmt.Errorf("give --%s-file only once", name)
		}
		return addresses[0], nil
	}))
	return nil
}

// dbFileFlag is embedded beside each --db.
type dbFileFlag struct {
	DBFile addressFiles `name:"db-file" sep:"none" placeholder:"FILE" help:"Read --db from this file. Each new connection uses its current user and password."`
}

// gatewayDBFileFlag is embedded beside each --gateway-db.
type gatewayDBFileFlag struct {
	GatewayDBFile addressFiles `name:"gateway-db-file" sep:"none" placeholder:"FILE" help:"Read --gateway-db from this file, like --db-file."`
}
