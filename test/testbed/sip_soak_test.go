//go:build soak

package testbed

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/internal/runnotes"
	"github.com/hamgr/hamgr/test/internal/voice"
	"github.com/hamgr/hamgr/test/netspace"
)

const voicePorts = "10000-20000"

// answeringMachine answers each call, and plays ten minutes of noise. The header is that of a WAV file with 8,000
// samples of 16 bits per second.
const answeringMachine = `cd /tmp
echo 52494646 247c9200 57415645 666d7420 10000000 01000100 401f0000 803e0000 02001000 64617461 007c9200 |
  tr -d ' ' | xxd -r -p > announcement.wav
dd if=/dev/urandom bs=16000 count=600 >> announcement.wav
echo '<sip:announcement@` + guestAddr + `>;regint=0;answermode=auto' > accounts
cat > config <<END
sip_listen ` + guestAddr + `:5060
net_interface eth0
rtp_ports ` + voicePorts + `
audio_source aufile,/tmp/announcement.wav
module_path /usr/lib/baresip/modules
module g711.so
module aufile.so
module_app account.so
module_app menu.so
statmode_default off
END
echo nameserver 127.0.0.1 > /etc/resolv.conf
baresip -f /tmp`

// TestSIPCallSurvivesPowerFailure calls baresip in a guest whose voice is not buffered. The signalling is buffered, so
// the guest still knows the call after a failover.
func TestSIPCallSurvivesPowerFailure(t *testing.T) {
	b := startAppliance(t, patientHosts, answeringMachine)
	awaitOn(t, b, "h1", "grep -q 'baresip is ready' /var/log/lab/g1-console.log")
	tell(t, b, "h1", "protect", "g1", "--unbuffered", "udp:"+voicePorts)

	call := callAppliance(t, b)
	hearUnbuffered(t, b, call)
	before := time.Now()
	hear(t, b, call, voice.Frame)
	failAppliance(t, b)
	hearUnbuffered(t, b, call)
	t.Logf("the longest gap in the audio was %v", call.Heard(before).LongestGap())
	must(t, call.HangUp())

	next := callAppliance(t, b)
	hear(t, b, next, time.Second)
	must(t, next.HangUp())
}

func callAppliance(t *testing.T, b *Bed) *voice.Call {
	t.Helper()
	runnotes.Addf("load: one SIP call with G.711")
	sip, err := b.dialFromClient(t.Context(), "udp", guestAddr+":5060")
	must(t, err)
	t.Cleanup(func() { sip.Close() })
	var rtp *net.UDPConn
	must(t, netspace.Of(b.Host("client").Pid(), func() (err error) {
		rtp, err = net.ListenUDP("udp4", nil)
		return err
	}))
	t.Cleanup(func() { rtp.Close() })
	call, err := voice.Dial(t.Context(), sip, rtp, "announcement")
	must(t, err)
	return call
}

// hear waits for more audio, and returns it.
func hear(t *testing.T, b *Bed, call *voice.Call, length time.Duration) (audio voice.Audio) {
	t.Helper()
	began := time.Now()
	until(t, b, func() error {
		if audio = call.Heard(began); audio.Length() < length {
			return fmt.Errorf("got %v of audio, want %v", audio.Length(), length)
		}
		return nil
	})
	return audio
}

// hearUnbuffered checks that audio arrives without passing through the buffer. A few other packets, such as ARP, do.
func hearUnbuffered(t *testing.T, b *Bed, call *voice.Call) {
	t.Helper()
	before, began := protectedNow(t, b).Stats, time.Now()
	audio := hear(t, b, call, 10*time.Second)
	took, after := time.Since(began), protectedNow(t, b).Stats
	t.Logf("%.1f%% of the announcement arrived, with %d checkpoints in %v",
		100*audio.Length().Seconds()/took.Seconds(), after.Epochs-before.Epochs, took.Round(time.Second))
	if buffered := int(after.Released - before.Released); buffered > len(audio)/10 {
		t.Errorf("%d packets were buffered during %d packets of audio, want hardly any", buffered, len(audio))
	}
}
