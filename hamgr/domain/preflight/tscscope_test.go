package preflight

import (
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyAGuestWithAFixedTSCNeedsTheHostsAnswer(t *testing.T) {
	_, err := libvirt.GetVersion() // This initializes the library, which cannot report an error before that.
	check.Must(t, err)
	const invariant = `<cpu><feature name="invtsc"/></cpu>`
	for text, want := range map[string]bool{
		`<domain type="kvm">`:              false,
		`<domain type="qemu">` + invariant: false,
		`<domain type="kvm">` + invariant:  true,

		`<domain type="kvm"><clock><timer name="tsc" frequency="2000000000"/></clock>`: true,
	} {
		d, err := guestxml.Parse(text + "</domain>")
		check.Must(t, err)
		if _, err := checkTSC(&libvirt.Connect{}, d, false); (err != nil) != want {
			t.Errorf("%s: got %v without a connection, want an error = %t", text, err, want)
		}
	}
}

func TestOtherFeaturesNeedNoInvariantTSC(t *testing.T) {
	d, err := guestxml.Parse(`<domain><cpu><feature policy="require" name="avx"/></cpu></domain>`)
	check.Must(t, err)
	if got := compareTSC(d, apiv1.TSC{}, false); len(got) > 0 {
		t.Errorf("got %v, want no findings", got)
	}
}
