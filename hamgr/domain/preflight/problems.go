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

// ProtectionProblems has the reasons why a domain cannot be protected, each with what to do. Some are
// in its XML; others only QEMU knows, such as a device that it cannot migrate.
func ProtectionProblems(ctx context.Context, h *virt.Host, i virt.Info) []string {
	return running(ctx, h, i, guestxml.AdmissionProblems(i.XML, i.Domain), blocked, jobs, pluggedNVMe)
}

// running adds to a list what QEMU knows.
func running(ctx context.Context, h *virt.Host, i virt.Info, list []string, checks ...func(context.Context, *virt.Host, virt.Info) ([]string, error)) []string {
	if !i.Running() {
		return append(list, fmt.Sprintf("%s is %s; %s", i.Name, i.State, apiv1.Wake(i.Name, i.State)))
	}
	ctx, cancel := context.WithTimeout(ctx, virt.QueryTimeout)
	defer cancel()
	for _, check := range checks {
		found, err := check(ctx, h, i)
		if list = append(list, found...); err != nil {
			return append(list, err.Error()+"; QEMU must respond before the guest can be protected")
		}
	}
	return list
}

// RestartProblems has the reasons why a domain cannot be protected by copies of its disks alone, each with what to do. It is never nil.
func RestartProblems(ctx context.Context, h *virt.Host, i virt.Info) []string {
	list := guestxml.BootAdmissionProblems(i.XML, i.Domain)
	return running(ctx, h, i, append(list, guestxml.CardProblems(i.Domain, pciClass)...), jobs)
}

// pciClass is that of a PCI device of this host, such as 0x020000.
func pciClass(address string) string {
	return virt.ReadSysFile(virt.Sysfs, "bus/pci/devices", address, "class")
}

// jobPrefix begins the names of the block jobs that hamgr starts itself.
const jobPrefix = "hamgr-"

func blocked(ctx context.Context, h *virt.Host, i virt.Info) (list []string, err error) {
	reasons, err := migration.Blocked(ctx, h.Monitor(i.Name))
	for _, b := range reasons {
		list = append(list, fmt.Sprintf("QEMU cannot checkpoint it: %s; detach that device", b))
	}
	return list, err
}

// jobs: QEMU does one thing at a time with a disk.
func jobs(ctx context.Context, h *virt.Host, i virt.Info) (list []string, err error) {
	var all []struct{ Device string }
	err = h.Monitor(i.Name).Execute(ctx, "query-block-jobs", nil, &all)
	for _, j := range all {
		if !strings.HasPrefix(j.Device, jobPrefix) {
			list = append(list, fmt.Sprintf("libvirt or QEMU is copying one of its disks (job %s); wait for the job, or cancel it: %s", j.Device, endJob(i.Name, j.Device)))
		}
	}
	return list, err
}

// endJob is the command for a job of libvirt's, which has its kind and its disk in its name. The copy of a disk does not end by itself.
func endJob(guest, job string) string {
	kind, disk, _ := strings.Cut(job, "-")
	if kind == "backup" {
		return "virsh domjobabort " + shell.Arg(guest)
	}
	disk, _, _ = strings.Cut(disk, "-")
	return fmt.Sprintf("virsh blockjob %s %s --abort", shell.Arg(guest), disk)
}

// pluggedNVMe: QEMU 11.1.3 crashes at the first checkpoint of a guest that got an NVMe controller while it ran.
func pluggedNVMe(ctx context.Context, h *virt.Host, i virt.Info) (list []string, err error) {
	var devices []struct{ Name, Type string }
	const plugs = "/machine/peripheral"
	if err := h.Monitor(i.Name).Execute(ctx, "qom-list", map[string]string{"path": plugs}, &devices); err != nil {
		return nil, err
	}
	for _, d := range devices {
		if d.Type != "child<nvme>" {
			continue
		}
		var plugged bool
		if err := h.Monitor(i.Name).Execute(ctx, "qom-get", map[string]string{"path": plugs + "/" + d.Name, "property": "hotplugged"}, &plugged); err != nil {
			return list, err
		}
		if plugged {
			list = append(list, fmt.Sprintf("its NVMe controller %s was hot-plugged, which would crash QEMU at a checkpoint; shut the guest down and start it again", d.Name))
		}
	}
	return list, nil
}
