// Package proc reads what processes cost from /proc. The names in this file forward to package local, which starts them.
package proc

import "github.com/lockstep-tx/lockstep/deploy/local"

type (
	Spec         = local.Spec
	Process      = local.Process
	Placeholders = local.Placeholders
)

func Start(s Spec) (*Process, error)                  { return local.Start(s) }
func FreePorts(n int) ([]int, error)                  { return local.FreePorts(n) }
func FreeAddrs(n int) ([]string, error)               { return local.FreeAddrs(n) }
func FindProgram(bin, program string) (string, error) { return local.FindProgram(bin, program) }
func JDBCURL(address string) (string, error)          { return local.JDBCURL(address) }
