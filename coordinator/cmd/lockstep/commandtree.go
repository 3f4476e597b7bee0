package main

import (
	"cmp"
	"reflect"
	"strings"

	"github.com/alecthomas/kong"
)

// onlyNamedCommands leaves the commands that args cannot select out of the parser. Building all of them would take
// half of a short command's time. Where args name no command, the whole group stays, for its help and its errors.
func onlyNamedCommands(args []string) kong.Option {
	var unused []string
	group := reflect.TypeFor[cli]()
	for _, arg := range args {
		command, siblings := findCommand(group, arg)
		if command == nil {
			break
		}
		unused = append(unused, siblings...)
		group = command
	}
	return kong.IgnoreFields("^(" + strings.Join(unused, "|") + ")$")
}

// findCommand returns the type of the group's command with this name, or nil, and a pattern for each other command's field.
func findCommand(group reflect.Type, name string) (command reflect.Type, siblings []string) {
	for field := range group.Fields() {
		if _, isCommand := field.Tag.Lookup("cmd"); !isCommand {
			continue
		}
		if name == cmp.Or(field.Tag.Get("name"), strings.ToLower(field.Name)) {
			command = field.Type
		} else {
			siblings = append(siblings, group.Name()+`\.`+field.Name)
		}
	}
	return command, siblings
}
