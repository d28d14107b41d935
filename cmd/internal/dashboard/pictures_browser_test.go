package dashboard_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// scene is one view of the dashboard to take a screenshot of.
type scene struct {
	cluster func() *cluster
	address string
	prepare func(*tab, *cluster) // Optional.
}

func dialogScene(build func() *cluster, address, button string) scene {
	return scene{build, address, func(x *tab, _ *cluster) {
		x.click(button)
		x.until("the dialog is open", `document.querySelector('dialog[open]') !== null`)
	}}
}

func restoredGuest() *cluster {
	c := small()
	c.other = []apiv1.HostGuest{{Domain: "shop", Node: "h2", MemoryBytes: gib, Running: true}}
	c.restored = &apiv1.ProtectRequest{Mode: core.Checkpoint, Backup: "h3"}
	return c
}

func scenes() map[string]scene {
	all := map[string]scene{
		"dialog-move":         dialogScene(small, "guest/web1", "#move"),
		"dialog-unprotect":    dialogScene(small, "guest/web1", "#unprotect"),
		"dialog-drain":        dialogScene(small, "host/h1", "#drain"),
		"dialog-protect":      dialogScene(trouble, "guest/build", "#protect"),
		"dialog-restored":     dialogScene(restoredGuest, "guest/shop", "#protect"),
		"dialog-long-drain":   dialogScene(busyHosts, "host/h1", "#drain"),
		"dialog-start":        dialogScene(withStaleCopy, "guest/web1", "#start"),
		"dialog-risk":         dialogScene(func() *cluster { return withUnprotected("appliance") }, "guest/appliance", "#protect"),
		"dialog-stopped":      dialogScene(withStoppedGuest, "guest/web1", "#move"),
		"unprotected-cluster": {cluster: withUnprotectedGuests},
		"single-copy-cluster": {cluster: withSingleCopy},
		"degraded-cluster":    {cluster: withDegradedGuest},
		"leaderless-hour":     {cluster: withoutLeader, address: "hour"},
		"leaderless-events":   {cluster: withoutLeader, address: "events"},
		"leaderless-guest":    {cluster: withoutLeader, address: "guest/cache"},
		"notices-cluster": {small, "guest/web1", func(x *tab, c *cluster) {
			x.expected = "403"
			c.do(func() { c.ignoresACPI = true })
			x.confirm("#stop")
			x.untilText("dialog", "was asked")
			x.click("#close")
			c.do(func() { c.refuse = forbidden })
			x.visit("guest/db1")
			x.confirm("#move")
			x.click("#close")
			x.untilText(".notice", forbidden.Message)
			x.visit("")
		}},
		"stopped-cluster":    {cluster: withStoppedGuest},
		"site-cluster":       {cluster: largeSite},
		"site-hosts":         {largeSite, "", func(x *tab, _ *cluster) { x.click(".hosts summary") }},
		"outage-cluster":     {cluster: twoOfFiveDown},
		"failover-guest":     {cluster: oneHostDown, address: "guest/web1"},
		"leaderless-cluster": {cluster: withoutLeader},
		"unreachable-cluster": {small, "", func(x *tab, c *cluster) {
			x.expected = "Failed to load resource"
			c.do(func() { c.away = true })
			c.hangUp()
			x.untilText("h1", "Cluster unreachable")
		}},
	}

	clusters := map[string]func() *cluster{"few": mixedModes, "many": many, "trouble": trouble, "risk": oneHostDown}
	for name, c := range clusters {
		for view, address := range map[string]string{
			"cluster": "", "guest": "guest/" + c().sorted()[0].Domain, "host": "host/h2",
			"if-dead": "if-dead", "events": "events", "hour": "hour",
		} {
			all[name+"-"+view] = scene{cluster: c, address: address}
		}
	}

	return all
}

// takePictures writes a screenshot of every scene to dir. ONLY is a pattern that selects some, such as many-cluster.
func takePictures(browser context.Context, t *testing.T, dir string) {
	only, err := regexp.Compile("^(" + os.Getenv("ONLY") + ")")
	if err != nil {
		t.Fatal(err)
	}
	for name, scene := range scenes() {
		for _, s := range []screen{desk, phone, {1440, 900, true}, {390, 844, true}} {
			file := fmt.Sprintf("%s-%d%s.png", name, s.width, map[bool]string{true: "-dark"}[s.dark])
			if !only.MatchString(file) {
				continue
			}
			t.Run(file, func(t *testing.T) {
				c := scene.cluster()
				x := open(browser, t, c, s, "#"+scene.address)
				if scene.prepare != nil {
					scene.prepare(x, c)
				}
				x.until("everything has loaded", `!/Loading|Checking/.test(document.body.innerText)`)
				png, err := chromedp.Run(x.ctx, chromedp.CaptureScreenshot())
				if err == nil {
					err = os.WriteFile(filepath.Join(dir, file), png, 0o644)
				}
				if err != nil {
					t.Fatal(err)
				}
			})
		}
	}
}
