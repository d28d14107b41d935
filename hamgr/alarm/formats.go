package alarm

import "net/http"

type clusterNotice struct {
	Cluster string `json:"cluster"`
	Notice
}

// webhook is the generic JSON format. It includes a text field, which Slack displays.
func webhook(n Notice, s destination) any {
	return struct {
		clusterNotice
		Text string `json:"text"`
	}{clusterNotice{s.Cluster, n}, chatText(n, s, slackEscapes)}
}

// format describes the HTTP requests for one type of receiver.
type format struct {
	method      string // defaults to POST
	path        string
	contentType string // defaults to JSON
	tokenHeader string // defaults to Authorization
	list        bool   // the request body is a list of alarms
	acts        bool   // the receiver takes a failed host out of service, so it must not get an outdated host alarm
	perHost     bool   // the receiver keeps one alarm per type and host, not one per guest
	people      bool   // people read the messages, so many notices become one summary

	// body converts a notice. It returns nil if the receiver has no use for the notice.
	body func(Notice, destination) any
}

var formats = map[string]format{
	"doctor":            {method: http.MethodPut, path: "/events", list: true, acts: true, body: doctor},
	"doctor-southbound": {path: "/events", acts: true, body: southbound},
	"vitrage":           {path: "/v1/event", tokenHeader: "X-Auth-Token", perHost: true, body: vitrage},
	"masakari":          {path: "/v1/notifications", tokenHeader: "X-Auth-Token", acts: true, body: masakari},
	"alertmanager":      {path: "/api/v2/alerts", list: true, body: alertmanager},
	"cloudevents":       {contentType: "application/cloudevents+json", body: cloudEvent},
	"webhook":           {body: webhook},
	"chat":              {people: true, body: chat},
	"discord":           {people: true, body: discord},
	"teams":             {people: true, body: teams},
}
