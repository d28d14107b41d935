package alarm

import (
	"net/url"
	"strconv"
)

// cloudEvent formats a notice as CloudEvents 1.0 in structured mode. The id is stable, so that receivers can detect
// duplicates.
func cloudEvent(n Notice, s destination) any {
	return map[string]any{
		"specversion":     "1.0",
		"id":              n.ID + "/" + string(n.Stage) + "/" + strconv.FormatInt(n.Time.UnixMicro(), 10),
		"source":          "/hamgr/" + url.PathEscape(s.Cluster),
		"type":            n.Type + "." + string(n.Stage),
		"subject":         n.ID,
		"time":            n.Time.UTC().Format("2006-01-02T15:04:05.000000Z"),
		"datacontenttype": "application/json",
		"data":            clusterNotice{s.Cluster, n},
	}
}
