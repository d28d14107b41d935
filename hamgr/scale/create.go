package scale

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/addon"
	"github.com/hamgr/hamgr/internal/shell"
)

// groupName matches names that are easy to type, and cannot be mistaken for flags.
var groupName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// create creates a scale group. It checks everything that it can before any guest is started.
func (s server) create(r *http.Request, q apiv1.ScaleCreateRequest) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), checksTimeout)
	defer cancel()
	st := s.State()
	g := core.ScaleGroup{
		Name: q.Group, ScaleOptions: core.ScaleOptions{ClientSide: q.ClientSide, Least: q.Least, Most: q.Most},
	}
	watch := *cmp.Or(q.WatchSeconds, new(apiv1.DefaultScaleWatch))
	g.Watch = time.Duration(watch) * time.Second
	switch {
	case watch < 1 || watch > 86400:
		return nil, apiv1.Failure(apiv1.CodeBadRequest,
			"the default is 5m, because Linux tracks an idle UDP flow for 2 minutes",
			"invalid watch time of %d s: it must be between 1 second and 1 day", watch)
	case !groupName.MatchString(q.Group):
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "use letters and digits, with . _ or - between them",
			"%q is not a valid name for a scale group", q.Group)
	case len(q.Members) < 2 || len(q.Members) > core.ScaleMembersMost:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "list the active guest first, then its clones",
			"a scale group needs 2 to %d members, got %d", core.ScaleMembersMost, len(q.Members))
	case st.ScaleGroups[q.Group].Name != "":
		return nil, apiv1.Failure(apiv1.CodeConflict, "run hamgr scale status "+shell.Arg(q.Group)+" to see it",
			"scale group %s already exists", q.Group)
	}
	for _, name := range slices.Sorted(maps.Keys(q.Own)) {
		if !slices.Contains(q.Members, name) {
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "use the name of a member",
				"own addresses were given for %s, which is not a member of %s", name, q.Group)
		}
	}
	var cards [][]core.NetworkCard
	for i, name := range q.Members {
		m, its, err := s.findMember(ctx, st, name, i == 0)
		if err != nil {
			return nil, err
		}
		if m.Own, err = ownAddresses(name, q.Own[name]); err != nil {
			return nil, err
		}
		g.Members, cards = append(g.Members, m), append(cards, its)
	}
	if err := checkInterfaces(g, cards); err != nil {
		return nil, err
	}
	return s.statusUnless(g.Name, s.Agree(ctx, core.Command{
		Kind: core.ScaleCreate, Domain: g.Name, Cause: s.ByUser(r), Scale: &core.ScaleStep{Group: &g},
	}))
}

func ownAddresses(name string, list []string) (out []string, err error) {
	for _, text := range list {
		a, err := netip.ParseAddr(strings.TrimSpace(text))
		if err != nil {
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "use an address such as 192.0.2.7 or 2001:db8::7",
				"%q is not a valid address for %s", text, name)
		}
		out = append(out, a.String())
	}
	return out, nil
}

// findMember locates a guest and returns its interfaces. The guest must be running on exactly one host or, unless
// mustRun is set, be defined on exactly one.
func (s server) findMember(
	ctx context.Context, st core.State, name string, mustRun bool,
) (m core.ScaleMember, cards []core.NetworkCard, err error) {
	if mustRun {
		host, info, err := s.Find(ctx, st, name)
		return core.ScaleMember{Domain: name, UUID: info.UUID, Node: host}, info.Cards, err
	}
	all, unknown := s.Ask(ctx, st, name)
	var here []addon.Found
	for _, f := range all {
		if f.Err == nil {
			here = append(here, f)
		} else if apiv1.AsError(f.Err).Code != apiv1.CodeNotFound {
			unknown = append(unknown, f.Node+": "+f.Err.Error())
		}
	}
	running := slices.DeleteFunc(slices.Clone(here), func(f addon.Found) bool { return !f.Info.Running })
	if len(running) > 0 {
		here = running
	}
	switch {
	case len(here) > 1:
		return m, nil, apiv1.Failure(apiv1.CodeConflict, "rename or undefine one of them",
			"%s is defined on both %s and %s", name, here[0].Node, here[1].Node)
	case len(here) == 0 && len(unknown) > 0:
		return m, nil, apiv1.Failure(apiv1.CodeNotFound, "see hamgr node list",
			"guest %q was not found; these hosts could not be checked: %s", name, strings.Join(unknown, "; "))
	case len(here) == 0:
		return m, nil, apiv1.Failure(apiv1.CodeNotFound, "clone the active guest on any host, with the same IP "+
			"addresses and different MAC addresses (virt-clone does that)",
			"guest %q was not found on %s", name, strings.Join(st.Hosts(), ", "))
	}
	return core.ScaleMember{Domain: name, UUID: here[0].Info.UUID, Node: here[0].Node}, here[0].Info.Cards, nil
}

// checkInterfaces rejects network configurations that would lose packets, and fills in the members' MACs. cards holds
// the interfaces of each member.
func checkInterfaces(g core.ScaleGroup, cards [][]core.NetworkCard) error {
	first, macs := g.Members[0], map[string]string{}
	for i := range g.Members {
		m := &g.Members[i]
		if len(cards[i]) == 0 {
			return apiv1.Failure(apiv1.CodeRefused, "it needs one on each network of "+first.Domain,
				"%s has no network card, or its host runs an older hamgr", m.Domain)
		}
		if slices.ContainsFunc(g.Members[:i], func(other core.ScaleMember) bool { return other.UUID == m.UUID }) {
			return apiv1.Failure(apiv1.CodeConflict, "list each guest once", "%s is listed twice", m.Domain)
		}

		for k, card := range cards[i] {
			mac := strings.ToLower(card.MAC)
			switch other := macs[mac]; {
			case card.Network == "":
				return apiv1.Failure(apiv1.CodeRefused, "attach it to a bridge or a libvirt network",
					"%s has a network card (%s) that bypasses the host's kernel, as macvtap, SR-IOV and vhost-user do",
					m.Domain, card.MAC)
			case other != "":
				return apiv1.Failure(apiv1.CodeRefused, "give the clone its own MAC addresses (virt-clone does that)",
					"%s and %s have the same MAC address, %s", other, m.Domain, card.MAC)
			case len(cards[i]) != len(cards[0]) || card.Network != cards[0][k].Network:
				return apiv1.Failure(apiv1.CodeRefused, "both need the same networks in the same order",
					"%s is on %s, and %s on %s", first.Domain, networks(cards[0]), m.Domain, networks(cards[i]))
			}
			macs[mac] = m.Domain
			m.MACs = append(m.MACs, mac)
		}
	}

	onClientSide := func(c core.NetworkCard) bool { return c.Network == g.ClientSide }
	if g.ClientSide != "" && !slices.ContainsFunc(cards[0], onClientSide) {
		return apiv1.Failure(apiv1.CodeBadRequest, "choose one of its networks: "+networks(cards[0]),
			"%s is not on %s", first.Domain, g.ClientSide)
	}
	return checkOwnAddresses(g)
}

// checkOwnAddresses rejects an own address that two members share, and a NAT member without one. A hidden member is
// reachable only at its own addresses, so servers could not reply to it.
func checkOwnAddresses(g core.ScaleGroup) error {
	owner := map[string]string{}
	for _, m := range g.Members {
		for _, a := range m.Own {
			if other := owner[a]; other != "" {
				return apiv1.Failure(apiv1.CodeBadRequest, "give each member a different address",
					"%s is given as an own address of both %s and %s", a, other, m.Domain)
			}
			owner[a] = m.Domain
		}
		if g.ClientSide != "" && len(m.Own) == 0 {
			return apiv1.Failure(apiv1.CodeBadRequest,
				fmt.Sprintf("add --own %s=ADDRESS, and the same for each other guest", shell.Arg(m.Domain)),
				"%s uses NAT, and hamgr does not know the outside address to which servers reply", m.Domain)
		}
	}
	return nil
}

func networks(cards []core.NetworkCard) string {
	var names []string
	for _, c := range cards {
		names = append(names, cmp.Or(c.Network, "none"))
	}
	return strings.Join(names, ", ")
}
