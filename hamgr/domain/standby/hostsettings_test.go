package standby

import (
	"fmt"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// testDomain returns a definition for libvirt's test driver.
func testDomain(name, elements, devices string) string {
	return fmt.Sprintf("<domain type='test'><name>%s</name><memory>65536</memory><vcpu>2</vcpu><iothreads>1</iothreads>"+
		"<os><type>hvm</type></os>%s<devices>%s</devices></domain>", name, elements, devices)
}

func testHost(t *testing.T) *virt.Host {
	h, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	t.Cleanup(func() { h.Close() })
	return h
}

// testStandby starts a domain of the test driver, which stores settings like a waiting QEMU.
func testStandby(t *testing.T, xml string) *Standby {
	h := testHost(t)
	var d *libvirt.Domain
	must(t, h.WithConnection(t.Context(), "start", func(c *libvirt.Connect) (err error) {
		d, err = c.DomainCreateXML(xml, 0)
		return err
	}))
	t.Cleanup(func() { d.Destroy(); d.Free() })
	name, err := d.GetName()
	must(t, err)
	return &Standby{Name: name, host: h}
}

func (s *Standby) liveTree(t *testing.T) guestxml.Tree {
	var text string
	must(t, s.host.WithDomain(t.Context(), s.Name, "read", func(d *libvirt.Domain) (err error) {
		text, err = d.GetXMLDesc(0)
		return err
	}))
	tree, err := guestxml.ReadTree(text)
	must(t, err)
	return tree
}

func TestHostSettingsFollowAndRevert(t *testing.T) {
	const balloon = "<memballoon model='virtio'>%s</memballoon>"

	for _, c := range []struct{ before, after, path string }{
		{"", "<memtune><soft_limit unit='KiB'>4096</soft_limit></memtune>", "memtune/soft_limit[text()='4096']"},
		{"<on_crash>destroy</on_crash>", "<on_crash>restart</on_crash>", "on_crash[text()='restart']"},
		{"<on_crash>preserve</on_crash>", "<on_crash>coredump-restart</on_crash>", "on_crash[text()='coredump-restart']"},
		{"<on_reboot>destroy</on_reboot>", "<on_reboot>preserve</on_reboot>", "on_reboot[text()='preserve']"},
		{"<blkiotune><weight>500</weight></blkiotune>", "<blkiotune><weight>600</weight></blkiotune>",
			"blkiotune/weight[text()='600']"},
		{"<cputune><vcpupin vcpu='0' cpuset='0'/><vcpupin vcpu='1' cpuset='0'/></cputune>",
			"<cputune><vcpupin vcpu='0' cpuset='0'/><vcpupin vcpu='1' cpuset='1,3'/></cputune>",
			"cputune/vcpupin[@vcpu='1'][@cpuset='1,3']"},
		{"<cputune><emulatorpin cpuset='0'/></cputune>", "<cputune><emulatorpin cpuset='2-3'/></cputune>",
			"cputune/emulatorpin[@cpuset='2-3']"},
		{"<cputune><iothreadpin iothread='1' cpuset='0'/></cputune>", "<cputune><iothreadpin iothread='1' cpuset='2'/></cputune>",
			"cputune/iothreadpin[@cpuset='2']"},
		{"<numatune><memory mode='strict' nodeset='0'/></numatune>", "<numatune><memory mode='strict' nodeset='1'/></numatune>",
			"numatune/memory[@nodeset='1']"},
		{"<perf><event name='cpu_cycles' enabled='no'/></perf>", "<perf><event name='cpu_cycles' enabled='yes'/></perf>",
			"perf/event[@name='cpu_cycles'][@enabled='yes']"},
		{fmt.Sprintf(balloon, ""), fmt.Sprintf(balloon, "<stats period='10'/>"), "devices/memballoon/stats[@period='10']"},
	} {
		t.Run(c.path, func(t *testing.T) {
			xml := func(part string) string {
				if strings.HasPrefix(part, "<memballoon") {
					return testDomain("settings", "", part)
				}
				return testDomain("settings", part, "")
			}
			before, after := xml(c.before), xml(c.after)
			s := testStandby(t, before)
			for _, step := range []struct{ last, now string }{{before, after}, {after, before}} {
				lacks, err := s.Follow(t.Context(), before, step.last, step.now)
				if tree := s.liveTree(t); err != nil || len(lacks) > 0 || (tree.FindElement(c.path) != nil) != (step.now == after) {
					t.Fatalf("after following %s, the standby lacks %q (%v) and is %s", step.now, lacks, err, tree)
				}
			}
		})
	}
}

func TestParametersOfHostSettings(t *testing.T) {
	for setting, want := range map[string]libvirt.DomainSchedulerParameters{
		"shares 500":        {CpuSharesSet: true, CpuShares: 500},
		"quota -1":          {VcpuQuotaSet: true, VcpuQuota: -1},
		"period 9000":       {VcpuPeriodSet: true, VcpuPeriod: 9000},
		"global_quota 7000": {GlobalQuotaSet: true, GlobalQuota: 7000},
		"shares many":       {},
		"cachetune 1":       {},
	} {
		var got libvirt.DomainSchedulerParameters
		tag, value, _ := strings.Cut(setting, " ")
		err := setParameter(func(p *libvirt.DomainSchedulerParameters, _ libvirt.DomainModificationImpact) error {
			got = *p
			return nil
		}, schedulerParameter(tag), value)
		if got != want || (err != nil) != (want == libvirt.DomainSchedulerParameters{}) {
			t.Errorf("%s: got %+v (%v), want %+v", setting, got, err, want)
		}
	}
	tree, err := guestxml.ReadTree("<device><path>/dev/sda</path><read_bytes_sec>900</read_bytes_sec></device>")
	must(t, err)
	if p := deviceLimits(tree.Element); p.DeviceReadBps != "/dev/sda,900" || p.DeviceWriteIops != "/dev/sda,0" {
		t.Errorf("got the limits %+v, want a read rate of 900, and zero for the others", p)
	}
	if p := deviceLimits(withoutLimit(tree.Element)); p.DeviceReadBps != "/dev/sda,0" {
		t.Errorf("got the limits %+v after their removal, want a read rate of 0", p)
	}
}

func TestRejectedHostSettingsAreReported(t *testing.T) {
	before := testDomain("rejected", "", "")
	s := testStandby(t, before)
	for _, setting := range []string{
		"<cputune><cachetune vcpus='0'/></cputune>",
		"<cputune><vcpupin vcpu='7' cpuset='0'/></cputune>",
		"<memtune><hard_limit>much</hard_limit></memtune>",
		"<blkiotune><device><path>/dev/sda</path><weight>much</weight></device></blkiotune>",
		"<on_crash>dance</on_crash>",
		"<on_lockfailure>restart</on_lockfailure>",
	} {
		s.failed = nil
		lacks, err := s.Follow(t.Context(), before, before, testDomain("rejected", setting, ""))
		if tag, _, _ := strings.Cut(setting[1:], ">"); err != nil || len(lacks) != 1 || !strings.HasPrefix(lacks[0], tag) {
			t.Errorf("%s: got the unapplied changes %q (%v), want this setting", setting, lacks, err)
		}
	}
}

// With cgroup v2, libvirt passes a device's weight to systemd, whose minimum is 1. The whole call then reports a failure.
func TestDeviceLimitSendsNoZeroWeight(t *testing.T) {
	tree, err := guestxml.ReadTree("<device><path>/dev/sda</path><write_bytes_sec>1000000</write_bytes_sec></device>")
	must(t, err)
	if p := deviceLimits(tree.Element); p.DeviceWeightSet {
		t.Errorf("got the weight %q, which the guest's owner has never set", p.DeviceWeight)
	}
}

func TestDeviceWeightIsSetAndRemoved(t *testing.T) {
	device := func(limits string) string {
		return testDomain("weight", "<blkiotune><device><path>/dev/sda</path>"+limits+"</device></blkiotune>", "")
	}
	const limit = "<read_bytes_sec>900</read_bytes_sec>"
	plain, weighted := device(limit), device(limit+"<weight>200</weight>")
	s := testStandby(t, plain)
	for _, step := range []struct{ last, now, want string }{{plain, weighted, "200"}, {weighted, plain, ""}} {
		lacks, err := s.Follow(t.Context(), plain, step.last, step.now)
		got := s.liveTree(t).FindElement("blkiotune/device/weight").NotNil().Text()
		if err != nil || len(lacks) > 0 || got != step.want {
			t.Errorf("got the weight %q, lacking %q (%v), want %q", got, lacks, err, step.want)
		}
	}
}

// libvirt refuses a hard_limit above swap_hard_limit, also between two calls.
func TestMemoryLimitsChangeTogether(t *testing.T) {
	limits := func(hard, swap int) string {
		return testDomain("limits", fmt.Sprintf("<memtune><hard_limit unit='KiB'>%d</hard_limit>"+
			"<swap_hard_limit unit='KiB'>%d</swap_hard_limit></memtune>", hard<<20, swap<<20), "")
	}
	low, high := limits(1, 2), limits(3, 4)
	s := testStandby(t, low)
	for _, step := range [][2]string{{low, high}, {high, low}, {low, testDomain("limits", "", "")}} {
		lacks, err := s.Follow(t.Context(), low, step[0], step[1])
		if err != nil || len(lacks)+len(s.failed) > 0 {
			t.Errorf("the standby lacks %q (%v), want %s", lacks, err, step[1])
		}
	}
}
