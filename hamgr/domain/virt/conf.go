package virt

import (
	"regexp"
	"strings"
)

// confDir has libvirt's configuration.
const ConfDir = "/etc/libvirt"

// statement is a comment or a setting in a file of libvirt's (virconf.c): a number, a string, or a list that may have several lines.
var statement = regexp.MustCompile(`^(?:#[^\r\n]*|([A-Za-z]\w*)[ \t]*=[ \t]*("""(?s:.*?)"""|"[^"\r\n]*"|'[^'\r\n]*'|[-+]?[0-9]+|\[[^\]]*\]))`)

// ParseConf are those of a file, as they are written there. The first one of a name counts, as for libvirt. What libvirt could not read is
// left out: it has not started with that.
func ParseConf(text string) map[string]string {
	out := map[string]string{}
	text = strings.TrimPrefix(text, "\ufeff")
	for {
		if text = strings.TrimLeft(text, " \t\r\n;"); text == "" {
			return out
		}
		found := statement.FindStringSubmatch(text)
		if found == nil {
			_, text, _ = strings.Cut(text, "\n")
			continue
		}
		if _, set := out[found[1]]; !set && found[1] != "" {
			out[found[1]] = found[2]
		}
		text = text[len(found[0]):]
	}
}

// Unquote is the text of a string.
func Unquote(value string) string {
	for _, quote := range []string{`"""`, `"`, `'`} {
		if inner, ok := strings.CutPrefix(value, quote); ok {
			return strings.TrimSuffix(inner, quote)
		}
	}
	return value
}
