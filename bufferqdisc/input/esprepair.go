package input

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	repairInterval = time.Second
	// sequenceGap is how many sequence numbers a reinstalled sender skips. It far exceeds the datagrams of one
	// repairInterval, so that no number is used twice. The receiver can follow a jump of up to 2^32.
	sequenceGap = 1 << 24
)

// espKeeper reinstalls an IPsec state and its policies after another program has removed them. The state keeps its key,
// so it must also keep its sequence numbers, or the receiver would reject new datagrams and accept old ones.
type espKeeper struct {
	*encryption
	kernel   *rtnl.Handle
	sequence []byte // the state's struct xfrm_replay_state_esn at the last check
}

// keepInstalled runs an espKeeper until e.stop is called.
func (e *encryption) keepInstalled() (err error) {
	k := &espKeeper{encryption: e}
	if k.kernel, err = rtnl.Open(unix.NETLINK_XFRM); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	e.stop = func() {
		cancel()
		running.Wait()
		k.kernel.Close()
	}
	if err := k.check(); err != nil {
		return err
	}
	running.Go(func() { k.run(ctx) })
	return nil
}

func (k *espKeeper) run(ctx context.Context) {
	for failing := false; wait.Sleep(ctx, repairInterval) == nil; {
		if !failing && !isRemoved(k.check()) { // After a failure, the kernel may have the wrong sequence numbers.
			continue
		}
		err := k.reinstall()
		if err == nil {
			slog.Warn("reinstalled the IPsec state for packet copies, which another program had removed")
		} else if !failing {
			slog.Warn("packet copies are dropped, because their IPsec state cannot be reinstalled", "err", err)
		}
		failing = err != nil
	}
}

// isRemoved reports whether an error means that a state or a policy does not exist.
func isRemoved(err error) bool { return errors.Is(err, unix.ESRCH) || errors.Is(err, unix.ENOENT) }

func unlessRemoved(err error) error {
	if isRemoved(err) {
		return nil
	}
	return err
}

// check saves the sequence numbers, and adds any missing policies. It fails if the state is missing.
func (k *espKeeper) check() error {
	reply, err := k.request(nl.XFRM_MSG_GETAE, 0, nil)
	if err != nil {
		return err
	}
	attributes, err := nl.ParseRouteAttrAsMap(reply[min(len(reply), sizeofEventID):])
	if err != nil {
		return err
	}
	sequence, ok := attributes[nl.XFRMA_REPLAY_ESN_VAL]
	if !ok { // The kernel has created a placeholder, while it asks an IPsec daemon for a key.
		return unix.ESRCH
	}
	k.sequence = sequence.Value
	for _, p := range k.policies {
		if err := k.table(k.kernel).XfrmPolicyAdd(p); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
	}
	return nil
}

// reinstall replaces the state. It leaves the policies alone, because they may be what blocks plain text.
//
// A datagram may be sent before the sequence numbers are restored. The receiver drops it as a replay. Its nonce is
// still new, because the kernel combines the sequence number with a random value that it draws for each state.
func (k *espKeeper) reinstall() error {
	if err := unlessRemoved(k.kernel.XfrmStateDel(k.state)); err != nil {
		return err
	}
	if err := k.kernel.XfrmStateAdd(k.state); err != nil {
		return err
	}
	skipSequence(k.sequence)
	sequence := nl.NewRtAttr(nl.XFRMA_REPLAY_ESN_VAL, k.sequence).Serialize()
	if _, err := k.request(nl.XFRM_MSG_NEWAE, unix.NLM_F_REPLACE|unix.NLM_F_ACK, sequence); err != nil {
		return err
	}
	return k.check()
}

// skipSequence advances the outgoing sequence number in a struct xfrm_replay_state_esn.
func skipSequence(esn []byte) {
	low, high, order := esn[4:], esn[12:], binary.NativeEndian
	next := uint64(order.Uint32(high))<<32 + uint64(order.Uint32(low)) + sequenceGap
	order.PutUint32(low, uint32(next))
	order.PutUint32(high, uint32(next>>32))
}

// sizeofEventID is the size of struct xfrm_aevent_id, which starts with the ID of a state.
const sizeofEventID = 48

// request reads or writes the counters of the state.
func (k *espKeeper) request(kind, flags int, attributes []byte) ([]byte, error) {
	id := nl.XfrmUsersaId{
		Spi: nl.Swap32(uint32(k.state.Spi)), Family: uint16(nl.GetIPFamily(k.state.Dst)), Proto: uint8(k.state.Proto),
	}
	id.Daddr.FromIP(k.state.Dst)
	return k.socket.request(kind, flags, id.Serialize(), make([]byte, sizeofEventID-id.Len()), attributes)
}
