package mirror

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/test/check"
)

func TestCopyMarksCopiesOnlyOursThatRecord(t *testing.T) {
	graph := []node{
		{Name: "top", Bitmaps: []bitmap{
			{Name: jobs + "a", Recording: true, Granularity: 1 << 20}, {Name: jobs + "b", Recording: true},
			{Name: jobs + "stopped"}, {Name: "foreign", Recording: true},
		}},
		{Name: "base", Bitmaps: []bitmap{{Name: jobs + "b"}}},
	}
	var got []string
	c := qmp.New(qmptest.NewMonitor(func(command string, text json.RawMessage, _ []*os.File) (any, error) {
		if command != "transaction" {
			return graph, nil
		}
		var args struct{ Actions []action }
		err := json.Unmarshal(text, &args)
		for _, a := range args.Actions {
			data, _ := json.Marshal(a.Data)
			got = append(got, fmt.Sprintf("%s %s", a.Type, strings.ReplaceAll(string(data), jobs, "")))
		}
		return nil, err
	}))
	guard := Guard{"filter", "seal"}
	check.Must(t, CopyMarks(t.Context(), c, "unmarked", "base", guard))
	check.Must(t, CopyMarks(t.Context(), c, "top", "base", guard))

	want := []string{
		`block-dirty-bitmap-disable {"name":"seal","node":"filter"}`,
		`block-dirty-bitmap-add {"granularity":1048576,"name":"a","node":"base"}`,
		`block-dirty-bitmap-merge {"bitmaps":[{"name":"a","node":"top"}],"node":"base","target":"a"}`,
		`block-dirty-bitmap-merge {"bitmaps":[{"name":"b","node":"top"}],"node":"base","target":"b"}`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the actions %q, want %q", got, want)
	}
}

func TestCopyMarksFailsWithoutTheListOfBitmaps(t *testing.T) {
	q := &fakeJob{refusals: map[string]error{"query-named-block-nodes": errors.New("refused")}}
	if err := CopyMarks(t.Context(), q.client(), "top", "base", Guard{}); err == nil {
		t.Error("got no error, want the refusal")
	}
}

func TestReadImagesOpensADeviceWithItsDriver(t *testing.T) {
	emulator := filepath.Join(t.TempDir(), "qemu")
	check.Must(t, os.WriteFile(emulator, []byte("#!/bin/sh\necho \"$@\" >&2\nexit 1\n"), 0o700))
	for driver, device := range map[string]bool{"file": false, "host_device": true} {
		_, _, err := ReadImages(t.Context(), nil, time.Minute, emulator, []Image{{Path: "/a", Format: "raw", Device: device}})
		if want := `{"driver":"` + driver + `","filename":"/a"}`; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want the arguments with %s", err, want)
		}
	}
}
