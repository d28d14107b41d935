package strict

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"
)

func decode[T any](body []byte) (v T, err error) {
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	return v, d.Decode(&v)
}

// anyObject accepts any single JSON object.
func anyObject(_ *Receiver, body []byte) ([]map[string]any, error) {
	v, err := decode[map[string]any](body)
	return []map[string]any{v}, err
}

// chat validates like Google Chat, which rejects all fields but the text. Mattermost would misread other fields, such
// as "type".
func chat(r *Receiver, body []byte) ([]map[string]any, error) {
	list, err := anyObject(r, body)
	if err == nil {
		err = only(list[0], "text")
	}
	return list, err
}

func discord(r *Receiver, body []byte) ([]map[string]any, error) {
	list, err := anyObject(r, body)
	if err == nil && (text(list[0]["content"]) == "" || len([]rune(text(list[0]["content"]))) > 2000) {
		err = errors.New("its content is empty, or too long")
	}
	return list, err
}

// teams validates like a Teams workflow that posts each attachment as a card.
func teams(_ *Receiver, body []byte) ([]map[string]any, error) {
	v, err := decode[struct {
		Type        string
		Attachments []struct {
			ContentType string
			Content     map[string]any
		}
	}](body)
	if err != nil || v.Type != "message" || len(v.Attachments) != 1 {
		return nil, errors.Join(err, errors.New("it is no message with a card"))
	}
	card := v.Attachments[0]
	if card.ContentType != "application/vnd.microsoft.card.adaptive" || card.Content["type"] != "AdaptiveCard" ||
		text(card.Content["version"]) > "1.4" {
		err = errors.New("it is no Adaptive Card")
	}
	return []map[string]any{card.Content}, err
}

// only rejects an object unless it has exactly the given keys.
func only(v map[string]any, keys ...string) error {
	slices.Sort(keys)
	if got := slices.Sorted(maps.Keys(v)); !slices.Equal(got, keys) {
		return fmt.Errorf("it has %v, and is to have %v", got, keys)
	}
	return nil
}

func text(v any) string {
	s, _ := v.(string)
	return s
}

// event validates an event for Doctor or Vitrage, whose time has no zone.
func event(v map[string]any) error {
	if err := only(v, "time", "type", "details"); err != nil {
		return err
	}
	if _, err := time.Parse("2006-01-02T15:04:05.999999", text(v["time"])); err != nil {
		return err
	}
	details, _ := v["details"].(map[string]any)
	if text(v["type"]) == "" || text(details["hostname"]) == "" {
		return errors.New("no type, or no hostname")
	}
	return nil
}

func doctor(_ *Receiver, body []byte) ([]map[string]any, error) {
	list, err := decode[[]map[string]any](body)
	for _, v := range list {
		err = errors.Join(err, event(v))
	}
	return list, err
}

func southbound(_ *Receiver, body []byte) ([]map[string]any, error) {
	v, err := decode[struct{ Event map[string]any }](body)
	if err == nil {
		err = event(v.Event)
	}
	return []map[string]any{v.Event}, err
}

func vitrage(r *Receiver, body []byte) ([]map[string]any, error) {
	list, err := anyObject(r, body)
	if err == nil {
		err = event(list[0])
	}
	return list, err
}

// masakari validates a host notification. Like Masakari, it rejects one that it has already accepted.
func masakari(r *Receiver, body []byte) ([]map[string]any, error) {
	v, err := decode[struct {
		Notification map[string]any
	}](body)
	if err != nil {
		return nil, err
	}
	n := v.Notification
	payload, _ := n["payload"].(map[string]any)
	_, wrongTime := time.Parse("2006-01-02T15:04:05", text(n["generated_time"]))
	err = errors.Join(only(n, "type", "hostname", "generated_time", "payload"),
		only(payload, "event", "host_status", "cluster_status"), wrongTime)
	for _, c := range []struct {
		value   any
		allowed []string
	}{
		{n["type"], []string{"COMPUTE_HOST"}}, {payload["event"], []string{"STARTED", "STOPPED"}},
		{payload["host_status"], []string{"NORMAL", "UNKNOWN"}},
		{payload["cluster_status"], []string{"ONLINE", "OFFLINE"}},
	} {
		if !slices.Contains(c.allowed, text(c.value)) {
			err = errors.Join(err, fmt.Errorf("%v is none of %v", c.value, c.allowed))
		}
	}
	for _, old := range r.taken {
		if err == nil && fmt.Sprint(old) == fmt.Sprint(n) {
			err = errKnown
		}
	}
	return []map[string]any{n}, err
}

var labelName = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_]*$`)

// alerts validates like Alertmanager's API.
func alerts(_ *Receiver, body []byte) ([]map[string]any, error) {
	type alert struct {
		Labels, Annotations map[string]string
		StartsAt, EndsAt    time.Time
		GeneratorURL        string
	}
	list, err := decode[[]alert](body)
	for _, a := range list {
		if len(a.Labels) == 0 || !a.StartsAt.IsZero() && a.EndsAt.Before(a.StartsAt) {
			err = errors.Join(err, errors.New("no labels, or it ends before it starts"))
		}
		for _, set := range []map[string]string{a.Labels, a.Annotations} {
			for name := range set {
				if !labelName.MatchString(name) {
					err = errors.Join(err, fmt.Errorf("%q is no name", name))
				}
			}
		}
	}
	if err != nil {
		return nil, err
	}
	return decode[[]map[string]any](body)
}

var attribute = regexp.MustCompile(`^[a-z0-9]+$`)

func cloudEvent(r *Receiver, body []byte) ([]map[string]any, error) {
	list, err := anyObject(r, body)
	if err != nil {
		return nil, err
	}
	v := list[0]
	if text(v["specversion"]) != "1.0" || text(v["id"]) == "" || text(v["source"]) == "" || text(v["type"]) == "" {
		return nil, errors.New("specversion, id, source or type is missing")
	}
	for name := range v {
		if !attribute.MatchString(name) {
			return nil, fmt.Errorf("%q is no attribute", name)
		}
	}
	_, err = time.Parse(time.RFC3339, text(v["time"]))
	return list, err
}
