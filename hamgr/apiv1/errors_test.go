package apiv1

import (
	"fmt"
	"io"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestDetailOf(t *testing.T) {
	reworded := NotProtected("web1", "")
	reworded.Message = "reworded"
	if reworded.Subject != "web1" {
		t.Errorf("got the subject %q, want web1", reworded.Subject)
	}
	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"reworded":         {fmt.Errorf("wrapped: %w", reworded), DetailNotProtected},
		"refusal":          {AsError(core.ErrUnknownDomain), DetailNotProtected},
		"older guest":      {Failure(CodeNotFound, "", "web1 is not protected"), DetailNotProtected},
		"older route":      {Failure(CodeNotFound, "", "there is no GET /v1/x in this API"), DetailUnknownRoute},
		"older reload":     {Failure(CodeFailed, "nothing was changed; correct the file, and reload it", "x"), DetailInvalidConfig},
		"another code":     {Failure(CodeFailed, "", "there is no GET /v1/x, so web1 is not protected"), ""},
		"another message":  {Failure(CodeNotFound, "", "there is no pool"), ""},
		"not an API error": {io.EOF, ""},
	} {
		if got := DetailOf(c.err); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
