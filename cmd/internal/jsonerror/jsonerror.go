// Package jsonerror describes how all programs report an error with -o json.
package jsonerror

import (
	"cmp"
	"regexp"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Document has the form of the API's error responses.
type Document struct {
	Error apiv1.Error `json:"error"`
}

// outputFlag matches --output, and -o alone or after other short flags. One of its groups may have the value.
var outputFlag = regexp.MustCompile(`^(?:--output(?:=(.*))?|-[a-np-z]*o=?(.*))$`)

// Wanted reports whether a command line asks for JSON. Unlike the flag parser, it also reads past a mistake.
func Wanted(args []string) bool {
	format := ""
	for i, arg := range args {
		if arg == "--" { // The rest belongs to another program.
			break
		}
		if m := outputFlag.FindStringSubmatch(arg); m != nil {
			if format = cmp.Or(m[1], m[2]); format == "" && i+1 < len(args) {
				format = args[i+1]
			}
		}
	}
	return format == "json"
}
