package process

import (
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/shard"
)

var (
	// placeholder matches a tier that no shell or template has filled in. All nodes would seem to be in one zone.
	placeholder = regexp.MustCompile(`\$[({]|=\$\w|\{\{|=%\w+%$|=<.*>$`)
	// strayCharacter matches an invisible or invalid character, and a bracket or quote that begins a key or a value.
	strayCharacter = regexp.MustCompile(`[\pC\pZ\x{FFFD}]|(^|=)[\[{"'\p{Pi}]`)
)

// parseLocality reads the values of --locality. A repeated flag adds tiers, unless it overrides all earlier ones. A
// single tier without a value is no locality: a manifest fills in "zone=$(ZONE)" also on machines that have no zone.
func parseLocality(log *slog.Logger, values ...string) (shard.Locality, error) {
	var tiers []string
	for _, value := range values {
		next := splitTiers(value)
		isKept := func(tier string) bool { return indexOfKey(next, keyOf(tier)) < 0 }
		if len(next) > 0 && slices.ContainsFunc(tiers, isKept) {
			next = append(tiers, next...)
		} else if len(tiers) > 0 && !slices.Equal(tiers, next) {
			log.Warn("--locality is repeated, and the later value overrides the earlier one", "locality", value)
		}
		tiers = next
	}
	text := strings.Join(tiers, ",")
	if key := keyOf(text); len(tiers) == 1 && key != "" && text == key+"=" {
		log.Warn("--locality has no value, so this node's location is unknown to replica placement", "locality", text)
		return "", nil
	}
	locality, err := shard.ParseLocality(text)
	for _, tier := range locality.Tiers() {
		switch {
		case placeholder.MatchString(tier):
			return "", fmt.Errorf("%q has a placeholder that was not replaced; set the variable or the value", tier)
		case strayCharacter.MatchString(tier):
			return "", fmt.Errorf("%q has a bracket, a quote or an invisible character; remove it", tier)
		}
	}
	if zone := indexOfKey(tiers, "zone"); zone >= 0 && zone < indexOfKey(tiers, "region") {
		log.Warn("--locality lists the zone before the region, so replicas are not spread across regions; "+
			"list the broadest tier first", "locality", text)
	}
	return locality, err
}

// splitTiers returns the tiers of a value, without the quotes that no shell has removed.
func splitTiers(text string) (tiers []string) {
	for tier := range strings.SplitSeq(strings.TrimSuffix(input.Clean(text), ";"), ",") {
		tier = input.Clean(tier)
		if key, value, found := strings.Cut(tier, "="); found {
			tier = input.Clean(key) + "=" + input.Clean(value)
		}
		if tier != "" {
			tiers = append(tiers, tier)
		}
	}
	return tiers
}

func keyOf(tier string) string {
	key, _, _ := strings.Cut(tier, "=")
	return key
}

func indexOfKey(tiers []string, key string) int {
	return slices.IndexFunc(tiers, func(tier string) bool { return strings.EqualFold(keyOf(tier), key) })
}
