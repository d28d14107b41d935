package problem

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// maxNames limits each list of guests or parts in a message. The status has the complete lists.
const maxNames = 10

var ofPartKind = map[core.PartKind]Kind{
	core.StoragePart: Storage, core.StatePart: StateDisk, core.NetworkPart: GuestNetwork,
}

// ofParts returns one problem for each faulty device of a host, however many networks or volumes it carries.
func ofParts(s core.State, host string) (list []Problem) {
	var devices [][]core.Part
	for _, r := range s.Parts[host] {
		if !r.Health.Faulty() {
			continue
		}
		sameDevice := func(parts []core.Part) bool {
			return parts[0].Kind == r.Kind && device(parts[0]) == device(r.Part)
		}
		if i := slices.IndexFunc(devices, sameDevice); i >= 0 {
			devices[i] = append(devices[i], r.Part)
		} else {
			devices = append(devices, []core.Part{r.Part})
		}
	}

	for _, parts := range devices {
		list = append(list, ofDevice(s, host, parts))
	}
	return list
}

func device(part core.Part) string { return cmp.Or(part.Device, part.Name) }

// ofDevice returns the problem of the faulty parts that share a device.
func ofDevice(s core.State, host string, parts []core.Part) Problem {
	worst := parts[0]
	if i := slices.IndexFunc(parts, func(p core.Part) bool { return p.Health == core.HealthFailed }); i >= 0 {
		worst = parts[i]
	}

	var others, guests, replicas []string
	for _, part := range parts {
		if part.Name != worst.Name {
			others = append(others, part.Name)
		}
	}
	for name, p := range s.Protections {
		switch {
		case !slices.ContainsFunc(parts, func(part core.Part) bool { return uses(p, host, part) }):
		case p.Primary == host:
			guests = append(guests, name)
		default:
			replicas = append(replicas, name)
		}
	}

	text := worst.Describe(host) + "; it affects " + describeUsers(guests, replicas)
	if len(others) > 0 {
		text += "; the device also carries " + JoinNames(others)
	}
	p := ofPartKind[worst.Kind].with(details{host: host, cause: text})
	p.Device, p.Fault = device(worst), worst.Describe(host)
	switch {
	case worst.Observed().Code == core.NoInodes:
		return p.advising("delete files that you no longer need, however small; du --inodes shows where they are")
	case worst.Health == core.HealthFull:
		return p.advising("free some space on it, or enlarge it")
	case worst.Shared:
		return p.advising("check the storage server, and the host's connection to it" + clearingAdvice(host, worst))
	case worst.Health == core.HealthSlow:
		return p.advising("check the load on the disk, and whether it is wearing out or its RAID is being rebuilt")
	}
	return p.advising(p.Advice + clearingAdvice(host, worst))
}

// clearingAdvice says how to end a verdict that rests on earlier errors. The other verdicts end with their cause.
func clearingAdvice(host string, part core.Part) string {
	if part.Kind != core.StoragePart || !part.Confined {
		return ""
	}
	return "; if the storage is sound, run hamgr undrain " + shell.Arg(host)
}

// waitsForStorage reports whether a guest runs on storage that prolongs its checkpoints.
func waitsForStorage(s core.State, p core.Protection) bool {
	return slices.ContainsFunc(s.Parts[p.Primary], func(r core.PartRecord) bool {
		return (r.Health == core.HealthSlow || r.Health == core.HealthStalled) && slices.Contains(r.Guests, p.Domain)
	})
}

// uses reports whether a guest or its replica is on a part of a host now.
func uses(p core.Protection, host string, part core.Part) bool {
	listed := slices.Contains(part.Guests, p.Domain) || slices.Contains(part.Replicas, p.Domain)
	hasReplica := p.Backup == host || p.Phase == core.Off && p.Spare.Node == host
	return (p.Primary == host || hasReplica) && (listed || part.Kind == core.StatePart)
}

// Affects reports whether the problem is about a device that a guest or its replica uses. parts are those of the
// problem's host.
func Affects(p Problem, guest core.Protection, parts []core.PartRecord) bool {
	return slices.ContainsFunc(parts, func(r core.PartRecord) bool {
		return r.Health.Faulty() && ofPartKind[r.Kind] == p.Kind && device(r.Part) == p.Device &&
			uses(guest, p.Host, r.Part)
	})
}

func describeUsers(guests, replicas []string) string {
	var users []string
	if len(guests) > 0 {
		users = append(users, JoinNames(guests))
	}
	if len(replicas) == 1 {
		users = append(users, "the replica of "+replicas[0])
	} else if len(replicas) > 1 {
		users = append(users, "the replicas of "+JoinNames(replicas))
	}
	return cmp.Or(strings.Join(users, " and "), "no protected guest now")
}

// JoinNames sorts names, and lists the first few.
func JoinNames(names []string) string {
	slices.Sort(names)
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}
