package asuser

// OnThisThread lets a test prepare the thread on which Do would run a function.
var OnThisThread = User.onThisThread
