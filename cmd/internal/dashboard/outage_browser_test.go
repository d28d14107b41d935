package dashboard_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/hamgr/hamgr/hamgr/core"
)

// site returns a cluster whose guests are spread evenly. Each has its replica on one of the next two hosts.
func site(hostName string, hosts, guests int) *cluster {
	c := newCluster(2)
	c.protect("model", "h1", "h2")
	p, node := c.state.Protections["model"], c.state.Nodes["h1"]
	c.state = core.State{
		Index: c.state.Index, Nodes: map[string]core.Node{}, Protections: map[string]core.Protection{},
		Managers: map[string]string{},
	}
	host := func(i int) string { return fmt.Sprintf(hostName, i%hosts+1) }
	for i := range hosts {
		node.Name, node.ID = host(i), host(i)
		c.state.Nodes[node.Name] = node
		if i >= hosts-3 {
			c.state.Managers[node.Name] = node.Addr
		}
	}
	for i := range guests {
		p.Domain = fmt.Sprintf("prod-%s-%04d", []string{"web", "postgres", "cache"}[i%3], i)
		p.UUID, p.Primary, p.Backup = p.Domain, host(i), host(i+1+i/hosts%2)
		c.state.Protections[p.Domain] = p
	}
	return c
}

// fail takes hosts down. Their guests fail over, unless they have lost both hosts, and none gets a new replica.
func (c *cluster) fail(hosts ...string) *cluster {
	for _, name := range hosts {
		c.dead[name] = true
	}
	for name, p := range c.state.Protections {
		if c.dead[p.Primary] == c.dead[p.Backup] {
			continue
		}
		if c.dead[p.Primary] {
			p.Primary = p.Backup
		}
		p.Phase, p.Backup, p.Reason = core.Solo, "", "no host has room for its replica"
		c.state.Protections[name] = p
	}
	return c
}

func largeSite() *cluster {
	c := site("kvm-rack-%02d", 64, 4000).fail("kvm-rack-01", "kvm-rack-02")
	c.noForecast = true
	return c
}

func twoOfFiveDown() *cluster { return site("h%d", 5, 200).fail("h1", "h2") }
func busyHosts() *cluster     { return site("h%d", 4, 120) }

const (
	// cutNames counts the visible names that are truncated.
	cutNames = `[...document.querySelectorAll('.rows .name, .hostname a, .begin')]
		.filter((e) => e.checkVisibility() && e.scrollWidth > e.clientWidth).length`
	// cutNamesOfDownGuests is the same for the guests that are down.
	cutNamesOfDownGuests = `[...document.querySelectorAll('.guest.bad :is(.name, .begin)')]
		.filter((e) => e.scrollWidth > e.clientWidth).length`
	// firstGuestIsDown also requires that guest to be in sight.
	firstGuestIsDown = `((g) => g?.matches('.bad') && g.getBoundingClientRect().bottom < innerHeight)(
		document.querySelector('.rows .guest'))`
)

func seesOutageOfASite(t *testing.T, open opener) {
	x := open(largeSite(), desk, "")
	x.until("the count opens the page", `document.querySelector('h1').innerText.startsWith('32 guests are down (')`)
	x.untilText(".verdict", "Similar problems concern prod-")
	x.until("the first guest is down", firstGuestIsDown)
	x.untilText(".hosts summary", "64 hosts, 2 with a fault: kvm-rack-01 and kvm-rack-02")
	x.click(".hosts summary")
	x.untilText(".host", "unreachable")
	if n := ask[int](x, cutNames); n > 0 {
		t.Errorf("%d names are truncated", n)
	}
}

func seesOutageOnPhone(t *testing.T, open opener) {
	x := open(twoOfFiveDown(), phone, "")
	x.untilText("h1", "20 guests are down (")
	x.until("the first guest is down", firstGuestIsDown)
	if n := ask[int](x, cutNamesOfDownGuests); n > 0 {
		t.Errorf("%d names of guests that are down are truncated", n)
	}
	x.click(".hosts summary")
	x.click(".verdict summary")
	if wide := ask[string](x, fmt.Sprintf(tooWide, phone.width)); wide != "" {
		t.Errorf("the page is too wide: %s", wide)
	}
}

// change replaces a guest's protection with a modified copy.
func (c *cluster) change(name string, modify func(*core.Protection)) *cluster {
	p := c.state.Protections[name]
	modify(&p)
	c.state.Protections = maps.Clone(c.state.Protections)
	c.state.Protections[name] = p
	return c
}

func lose(p *core.Protection) { p.Phase, p.Backup = core.Lost, "" }

func seesDownGuestsFirst(_ *testing.T, open opener) {
	c := small().change("web2", lose)
	x := open(c, desk, "")
	x.untilText("h1", "web2 is down (lost). web2 is lost")
	x.untilText(".rows li:first-child", "web2 down (lost)")
	c.do(func() { c.change("web1", lose).change("db1", lose).change("cache", lose) })
	x.do(chromedp.Reload())
	x.untilText("aside .events", "and 1 more: guest is lost")
}

func seesEveryAlarm(_ *testing.T, open opener) {
	guests, c := []string{"web1", "web2", "db1", "cache"}, small()
	for _, name := range guests {
		c.change(name, lose)
	}
	x := open(c, desk, "#events")
	for _, name := range guests {
		x.untilText(".events li", name+": guest is lost")
	}
}

func seesGuestsOfASilentHost(_ *testing.T, open opener) {
	c := small()
	c.dead["h1"] = true
	open(c, desk, "").untilText("h1", "2 guests may be down (")
}

func drainsABusyHost(t *testing.T, open opener) {
	x := open(busyHosts(), phone, "#host/h1")
	x.click("#drain")
	x.untilText("dialog summary", "guests will get a new replica")
	x.click("dialog summary")
	if !ask[bool](x, `document.getElementById('do').getBoundingClientRect().bottom <= innerHeight`) {
		t.Error("the dialog's buttons are off screen")
	}
}

func startsGuests(t *testing.T, open opener) {
	off := func(p *core.Protection) {
		p.Phase, p.Backup, p.Spare = core.Off, "", core.Spare{Node: "h2", Complete: true}
	}
	hostDown := small().change("web1", off)
	hostDown.dead["h1"] = true
	notBooted := small().change("web1", lose).change("web1", func(p *core.Protection) {
		p.Spare = core.Spare{Node: "h2", NotBooted: "a bridge is missing"}
	})
	for c, want := range map[*cluster][2]string{
		small().change("web1", off):  {"web1 will start on h1, with all of its writes.", "h1"},
		small().change("web1", lose): {"web1 will start on h1, with all of its writes.", "h1"},
		notBooted:                    {"web1 will start on h2, with all of its writes.", "h2"},
		hostDown:                     {"sure that it is not running on h1", "h2"},
	} {
		x := open(c, desk, "#guest/web1")
		x.click("#start")
		x.untilText("dialog .will", want[0])
		x.click("#do")
		x.untilText("dialog .progress", "web1 is running on "+want[1])
		if given := c.orders(); given != "POST /v1/protections/web1/failover" {
			t.Errorf("got the requests %q, want one start without data loss", given)
		}
	}
}

func withStaleCopy() *cluster {
	c := small().change("web1", lose).change("db1", lose)
	c.dead["h1"] = true
	return c.change("web1", func(p *core.Protection) { p.Spare = core.Spare{Node: "h2", Of: c.now, Unclean: true} })
}

func startsFromAStaleCopy(t *testing.T, open opener) {
	c := withStaleCopy()
	x := open(c, desk, "#guest/db1")
	x.untilText(".obstacle", "db1 is lost, and its newest copy is on h1")
	x.until("no start is offered", `document.getElementById('start').disabled`)

	x = open(c, desk, "#guest/web1")
	x.click("#start")
	x.untilText("dialog label", "may be corrupt. h1 must be powered off.")
	x.untilText("dialog .will", "its newest copy is on h1")
	x.lacks("dialog", "--lose-newer-writes")
	x.click("#do")
	x.until("the loss must be accepted first", `document.activeElement.id === 'lose-writes'`)
	x.click("#lose-writes")
	x.click("#do")
	x.untilText("dialog .progress", "web1 is running on h2")
	if given := c.orders(); given != "POST /v1/protections/web1/failover, lose newer writes" {
		t.Errorf("got the requests %q, want one start from the stale copy", given)
	}
}

func acceptsTheLossAgain(t *testing.T, open opener) {
	c := withStaleCopy()
	x := open(c, desk, "#guest/web1")
	x.click("#start")
	x.click("#lose-writes")
	c.do(func() { delete(c.dead, "h1") })
	x.click("#do")
	x.untilText("dialog .will", "web1 will start on h1, with all of its writes.")
	x.click("#do")
	x.untilText("dialog .progress", "web1 is running on")
	if given := c.orders(); given != "POST /v1/protections/web1/failover" {
		t.Errorf("got the requests %q, want a start from the disks of the host that is back", given)
	}
}

func reopensADialog(t *testing.T, open opener) {
	x := open(withStaleCopy(), desk, "#guest/web1")
	x.click("#start")
	x.click("#lose-writes")
	x.click("#close")
	x.click("#start")
	x.until("the dialog is open", `document.querySelector('dialog[open]') !== null`)
	if ask[bool](x, `document.getElementById('lose-writes').checked`) {
		t.Error("the loss of writes is still accepted")
	}
}

func seesSlowestGuests(_ *testing.T, open opener) {
	x := open(small(), desk, "#hour")
	x.untilText(".chart", "Peak caused by db1")
	x.untilText("#slowest tbody tr:first-child", "cache 11 ms")
}
