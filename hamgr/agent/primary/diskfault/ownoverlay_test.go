package diskfault

import "testing"

func TestErrorOfAnOverlayOnTheOwnersImageCondemnsNoStorage(t *testing.T) {
	h, f := newHost(), fault{drive: vda}
	f.drive.Image.Path = "/ssd/vda.own.qcow2"
	if blamed := h.guest().blameHost(t.Context(), f); !blamed || h.noted != nil {
		t.Errorf("got blamed %v and noted %v, want a failover without a note", blamed, h.noted)
	}
}
