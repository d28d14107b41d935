package guest

import (
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

var sizePattern = regexp.MustCompile(`^(\+?)(\d{1,7}(?:\.\d{1,3})?) ?([MGT])(?:I?B)?$`)

// parseGrowth reads a size such as 40G or +1.5TiB, and rounds it up to whole MiB.
func parseGrowth(text string) (apiv1.GrowRequest, error) {
	match := sizePattern.FindStringSubmatch(strings.ToUpper(text))
	if match == nil {
		return apiv1.GrowRequest{}, apiv1.Failure(apiv1.CodeBadRequest, "use a size such as 40G or +512M",
			"invalid size %q", text)
	}
	number, err := strconv.ParseFloat(match[2], 64)
	mib := math.Ceil(math.Ldexp(number, 10*strings.Index("MGT", match[3])))
	return apiv1.GrowRequest{Bytes: uint64(mib) << 20, Relative: match[1] != ""}, err
}
