package preflight

import (
	"context"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/qmp/migration"
)

// ProtectionProblems returns the reasons why a guest on this host cannot be protected with checkpoints, each with
// advice. Some follow from its XML. Others are known only to QEMU, such as a device that cannot be migrated.
func ProtectionProblems(ctx context.Context, h *virt.Host, i virt.Info) []string {
	return append(guestxml.AdmissionProblems(i.XML, i.Domain),
		askQEMU(ctx, h, i, migrationBlockers, foreignBlockJobs, hotpluggedNVMe)...)
}

// RestartProblems is like ProtectionProblems for restart mode, which replicates only the disks. The result is never
// nil, because in the API an empty list means "no problems" and a missing one means "not checked".
func RestartProblems(ctx context.Context, h *virt.Host, i virt.Info) []string {
	problems := append(guestxml.BootAdmissionProblems(i.XML, i.Domain), guestxml.CardProblems(i.Domain, pciClass)...)
	return append(problems, askQEMU(ctx, h, i, foreignBlockJobs)...)
}

// pciClass returns the class code of a PCI device of this host, such as 0x020000 for an Ethernet controller.
func pciClass(address string) string {
	return virt.ReadSysFile(virt.Sysfs, "bus/pci/devices", address, "class")
}

// qemuCheck asks the QEMU of a running guest for one kind of problem.
type qemuCheck func(context.Context, *virt.Host, virt.Info) ([]string, error)

// askQEMU runs the checks. A guest that is not running, or a QEMU that does not respond, is a problem too.
func askQEMU(ctx context.Context, h *virt.Host, i virt.Info, checks ...qemuCheck) (problems []string) {
	if !i.Running() {
		return []string{fmt.Sprintf("%s is %s; %s", i.Name, i.State, apiv1.Wake(i.Name, i.State))}
	}
	ctx, cancel := context.WithTimeout(ctx, virt.QueryTimeout)
	defer cancel()
	for _, check := range checks {
		found, err := check(ctx, h, i)
		problems = append(problems, found...)
		if err != nil {
			return append(problems, err.Error()+"; QEMU must respond before the guest can be protected")
		}
	}
	return problems
}

func migrationBlockers(ctx context.Context, h *virt.Host, i virt.Info) (problems []string, err error) {
	reasons, err := migration.Blocked(ctx, h.Monitor(i.Name))
	for _, reason := range reasons {
		problems = append(problems, fmt.Sprintf("QEMU cannot checkpoint it: %s; detach that device", reason))
	}
	return problems, err
}

// ownJobPrefix starts the names of hamgr's own block jobs.
const ownJobPrefix = "hamgr-"

// foreignBlockJobs reports block jobs that hamgr did not start. QEMU allows only one job on a disk, and replication
// needs one.
func foreignBlockJobs(ctx context.Context, h *virt.Host, i virt.Info) (problems []string, err error) {
	var jobs []struct{ Device string } // Device is the job's name.
	err = h.Monitor(i.Name).Execute(ctx, "query-block-jobs", nil, &jobs)
	for _, job := range jobs {
		if !strings.HasPrefix(job.Device, ownJobPrefix) {
			problems = append(problems, fmt.Sprintf("libvirt or QEMU is copying one of its disks (job %s); "+
				"wait for the job, or cancel it: %s", job.Device, abortCommand(i.Name, job.Device)))
		}
	}
	return problems, err
}

// abortCommand returns the virsh command that aborts one of libvirt's block jobs, which are named KIND-DISK-NODE. Users
// need it because a block copy never ends on its own.
func abortCommand(guest, job string) string {
	kind, rest, _ := strings.Cut(job, "-")
	if kind == "backup" {
		return "virsh domjobabort " + shell.Arg(guest)
	}
	disk, _, _ := strings.Cut(rest, "-")
	return fmt.Sprintf("virsh blockjob %s %s --abort", shell.Arg(guest), disk)
}

// hotpluggedNVMe reports NVMe controllers that were attached while the guest was running. With one of those, QEMU
// 11.1.3 crashes at the first checkpoint.
func hotpluggedNVMe(ctx context.Context, h *virt.Host, i virt.Info) (problems []string, err error) {
	const parent = "/machine/peripheral"
	monitor := h.Monitor(i.Name)
	var devices []struct{ Name, Type string }
	if err := monitor.Execute(ctx, "qom-list", map[string]string{"path": parent}, &devices); err != nil {
		return nil, err
	}
	for _, d := range devices {
		if d.Type != "child<nvme>" {
			continue
		}
		var hotplugged bool
		property := map[string]string{"path": parent + "/" + d.Name, "property": "hotplugged"}
		if err := monitor.Execute(ctx, "qom-get", property, &hotplugged); err != nil {
			return problems, err
		}
		if hotplugged {
			problems = append(problems, fmt.Sprintf("its NVMe controller %s was hot-plugged, "+
				"which would crash QEMU at a checkpoint; shut the guest down and start it again", d.Name))
		}
	}
	return problems, nil
}
