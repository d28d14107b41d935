package replica

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestEachFailedAnnouncementIsLogged(t *testing.T) {
	c, r := protectedSite(t)
	var log bytes.Buffer
	r.log = slog.New(slog.NewTextHandler(&log, nil))
	r.addresses.Store(&[]apiv1.SourceAddress{{NIC: "52:54:00:00:00:01", MAC: "02:00:00:00:00:01"}})
	for want, nics := range map[int][]virt.NIC{0: nil, 2: {{Tap: "gone0", MAC: "52:54:00:00:00:01"}}} {
		log.Reset()
		(&restore{replica: r, nics: nics}).announce(time.Now())
		if c.work.Wait(); strings.Count(log.String(), "failed to announce") != want {
			t.Errorf("got the log %q, want %d warnings", &log, want)
		}
	}
}
