package blockjob

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
)

func TestMarksAreCarriedToTheImageBelowTheOverlay(t *testing.T) {
	for name, c := range map[string]struct {
		images      []string
		refuse, err string
	}{
		"a chain":            {images: []string{"qcow2/file", "qcow2/file", "raw/file"}},
		"no overlay":         {[]string{"raw/file"}, "", "is not an overlay"},
		"no graph":           {[]string{"qcow2/file", "raw/file"}, "query-blockstats", "refused"},
		"a refused transfer": {[]string{"qcow2/file", "raw/file"}, "transaction", "refused"},
	} {
		q := newFakeQEMU(c.images...)
		q.refuse, q.chain[0].Bitmaps = c.refuse, []bitmap{{Name: "hamgr-mark"}}
		job := q.job(Merge)
		job.Monitor = qmp.New(qmptest.NewMonitor(func(command string, args json.RawMessage, files []*os.File) (any, error) {
			reply, err := q.answer(command, args, files)
			text, _ := json.Marshal(reply) // This package does not ask whether a bitmap records.
			return json.RawMessage(strings.Replace(string(text), `"hamgr-mark"`, `"hamgr-mark","recording":true`, 1)), err
		}))

		err := job.CarryMarks(t.Context())
		carried := strings.Contains(q.exported, `"node":"top"}],"node":"second"`)
		if carried != (c.err == "") || (err == nil) != carried || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: got %v after the actions %s, want the error %q", name, err, q.exported, c.err)
		}
	}
}
