package core

import (
	"encoding/json"
	"testing"
)

func TestHomecomingStays(t *testing.T) {
	var p Protection
	p.Domain, p.Primary, p.Home = "web", "h2", "h1"
	planned := Balance([]Protection{p}, func(string) bool { return false })[0]
	if planned.Stays == "" || planned.Stays != planned.Obstacle {
		t.Errorf("got %+v, want the obstacle in both fields", planned)
	}
	var decoded Homecoming
	if err := json.Unmarshal([]byte(`{"stays": "down"}`), &decoded); err != nil || decoded.Stays != "down" {
		t.Errorf("got %+v, %v; want Stays to be decoded", decoded, err)
	}
}
