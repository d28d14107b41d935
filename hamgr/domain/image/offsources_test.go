package image

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
)

func TestOffDiskGetsNoOptionsThatItLacks(t *testing.T) {
	const network, iscsi = `<disk type='network'><source protocol=`, `{"driver":"raw","file":{"driver":"iscsi","lun":0,` +
		`"portal":"n:3260","target":"iqn","transport":"tcp"}}`
	refused := errOnlyRunning.Error()
	for disk, want := range map[string]string{
		`<disk type='file'><source file='/a'/><backingStore/>`: `{"driver":"raw","file":{"driver":"file","filename":"/a","locking":"off"}}`,
		network + `'rbd' name='p/a'/>`:                         `{"driver":"raw","file":{"driver":"rbd","image":"a","pool":"p","server":[]}}`,

		network + `'iscsi' name='iqn'><host name='n'/></source>`:                      iscsi,
		network + `'iscsi' name='iqn'><host name='n'/><initiator/></source>`:          iscsi,
		network + `'iscsi' name='iqn'><host name='n'/><auth username='me'/></source>`: iscsi,

		network + `'rbd' name='p/a'><auth username='me'><secret usage='key'/></auth></source>`: errCopy.Error(),

		network + `'nbd'><host name='n'/><host name='m'/></source>`:              refused,
		network + `'iscsi' name='iqn'><host name='n'/><host name='m'/></source>`: refused,
		`<disk type='volume'><source pool='p' volume='a'/>`:                      refused,

		`<disk type='file'><source file='/a'/><backingStore type='dir'><format type='raw'/><source dir='/b'/></backingStore>`: refused,
	} {
		d := &domainFromXML(t, "<devices>"+disk+"</disk></devices>").Devices.Disks[0]
		options, err := blockOptions(d, func(*libvirtxml.DomainDiskAuth) (string, error) { return "", errCopy })
		delete(options, "read-only")
		delete(options, "force-share")
		got, _ := json.Marshal(options)
		if err != nil {
			got = []byte(err.Error())
		}
		if string(got) != want {
			t.Errorf("%s: got %s, want %s", disk, got, want)
		}
	}
	_, err := blockOptions(&libvirtxml.DomainDisk{}, nil)
	wantError(t, err, refused)
}

func TestSecretIsPassedOverTheMonitor(t *testing.T) {
	var got string
	var refusal error
	monitor := qmp.New(qmptest.NewMonitor(func(command string, args json.RawMessage, _ []*os.File) (any, error) {
		got = command + string(args)
		return nil, refusal
	}))
	id, err := passSecret(t.Context(), monitor, []byte("key"))
	if want := `object-add{"data":"a2V5","format":"base64","id":"` + id + `","qom-type":"secret"}`; err != nil || got != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
	refusal = errors.New("refused")
	_, err = passSecret(t.Context(), monitor, nil)
	wantError(t, err, "refused")

	// The test driver has no secrets, and names the function that it lacks.
	for want, secret := range map[string]libvirtxml.DomainDiskSecret{
		"LookupByUUID":  {UUID: "28028028-0280-4280-8280-280280280280"},
		"LookupByUsage": {Type: "ceph", Usage: "key"},
	} {
		_, err := addSecret(t.Context(), moveHost(t), monitor, &libvirtxml.DomainDiskAuth{Username: "me", Secret: &secret})
		if wantError(t, err, want); err != nil && !strings.Contains(err.Error(), "read the secret of me") {
			t.Errorf("got %v, want the name of the login", err)
		}
	}
}
