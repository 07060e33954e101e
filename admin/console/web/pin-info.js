// Describes a pin, for the pages of pins, shards and events.

/** pinnedTo has the words of pins.Pin.Where: "nodes 4, 5, 6 with leader 6". */
export function pinnedTo({ nodes = [], locality, leader, leader_locality: leaders }) {
  const where = locality ? `locality ${locality}` : `${nodes.length === 1 ? 'node' : 'nodes'} ${nodes.join(', ')}`;
  return where + (leader ? ` with leader ${leader}` : '') + (leaders ? ` with leaders in ${leaders}` : '');
}
