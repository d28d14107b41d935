package yamlfile

import (
	"bytes"
	"fmt"
	"unicode/utf8"
)

// encodingHint returns a suffix for an error message if the text has a problem that is hard to see in an editor, such
// as a tab or a no-break space. The parser's own errors do not name these.
func encodingHint(text []byte) string {
	if bytes.HasPrefix(text, []byte{0xff, 0xfe}) || bytes.HasPrefix(text, []byte{0xfe, 0xff}) {
		return "" // UTF-16, to which the checks below do not apply
	}
	number := 0
	for line := range bytes.SplitSeq(text, []byte("\n")) {
		number++
		indent := line[:len(line)-len(bytes.TrimLeft(line, " \t"))]
		switch {
		case !utf8.Valid(line):
			return fmt.Sprintf("; line %d is not in UTF-8: save the file as UTF-8", number)
		case bytes.HasPrefix(line, []byte("```")):
			return fmt.Sprintf("; line %d is a Markdown code fence: remove it", number)
		case bytes.ContainsRune(line, '\u00a0'):
			return fmt.Sprintf("; line %d contains a no-break space: replace it with an ordinary space", number)
		case bytes.ContainsRune(indent, '\t') && len(indent) < len(line):
			return fmt.Sprintf("; line %d begins with a tab: indent it with spaces", number)
		}
	}
	return ""
}
