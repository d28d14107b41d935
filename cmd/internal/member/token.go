package member

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/hamgr/hamgr/hamgr/identity"
)

// maxTokenInput is far more than a token needs.
const maxTokenInput = 4096

// ReadToken parses a token from the command line, or from the first line of stdin if arg is "-".
func ReadToken(arg string, stdin io.Reader) (identity.Token, error) {
	if arg != "-" {
		return identity.ParseToken(arg)
	}
	line, err := bufio.NewReader(io.LimitReader(stdin, maxTokenInput)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return identity.Token{}, fmt.Errorf("read the token from standard input: %w", err)
	}
	// The line may be the whole command that hamgr token create prints, or start with a byte order mark.
	line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff"))
	return identity.ParseToken(strings.TrimPrefix(line, "hamgr join "))
}
