package core

import "errors"

// refusal is the final word on a command.
type refusal string

func (r refusal) Error() string { return string(r) }

// The reasons for which Apply refuses a command. The error says which domain or node,
// what was found there and what to do; match with errors.Is.
var (
	// ErrStaleGeneration: somebody else changed the protection first. Read the state again.
	ErrStaleGeneration error = refusal("stale generation")
	// ErrUnknownDomain: the domain is not protected.
	ErrUnknownDomain error = refusal("domain is not protected")
	// ErrAlreadyProtected: the domain, or another name with the same UUID, is protected.
	ErrAlreadyProtected error = refusal("domain is already protected")
	// ErrNodeNameTaken: a different host runs under this node name.
	ErrNodeNameTaken error = refusal("node name is taken")
	// ErrNodeBusy: the cluster still needs the node.
	ErrNodeBusy error = refusal("the node is in use")
	// ErrWrongPhase: the command does not apply in the phase the protection is in.
	ErrWrongPhase error = refusal("wrong phase")
	// ErrUnfenced: in this mode the primary could emit on, beside the new one.
	ErrUnfenced error = refusal("the primary's output is not buffered")
	// ErrReplicaLost: the backup's hamgr was restarted, and the replica went with it.
	ErrReplicaLost error = refusal("the replica is gone")
	// ErrUnknownNode: no node of that name has registered.
	ErrUnknownNode error = refusal("unknown node")
	// ErrBadCommand: the command contradicts itself or lacks a part.
	ErrBadCommand error = refusal("invalid command")
	// ErrUnknownKind: the command comes from a newer hamgr. It is an ErrBadCommand, too.
	ErrUnknownKind = errors.New("unknown command kind")
	// ErrOlderHost: a host would not understand the command (State.Understood). The error names all such hosts.
	ErrOlderHost error = refusal("upgrade it first")
	// ErrUnknownScaleGroup says that there is no scale group of that name.
	ErrUnknownScaleGroup error = refusal("no such scale group")
)

// Refused says whether err is the final word on a command: it changed nothing, so to send the same again is no use.
func Refused(err error) bool { return errors.As(err, new(refusal)) }
