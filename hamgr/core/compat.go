package core

import "encoding/json"

// Homecoming is PlannedMove.
//
// Deprecated: Use [PlannedMove].
type Homecoming = PlannedMove

// UnmarshalJSON decodes a move, and also sets the deprecated field Stays.
func (m *PlannedMove) UnmarshalJSON(data []byte) error {
	type plain PlannedMove
	err := json.Unmarshal(data, (*plain)(m))
	m.Stays = m.Obstacle
	return err
}

// WithInheritance returns the command without the fields Inventory and SkipTo.
//
// Deprecated: Use [Command.Sanitised].
func (s State) WithInheritance(c Command) Command {
	c.Inventory, c.SkipTo = nil, 0
	return c
}
