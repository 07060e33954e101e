// The heat map with its axes, its cursor and its tooltip. Labels are elements, so they are links, and text for screen readers.

import { formatKey } from './bytes.js';
import { announce, fill, h, svg, update } from './dom.js';
import { clock, compact, plural, rate } from './format.js';
import { colorScale } from './heatmap-colors.js';
import { keyLabels, labelHeight, prefixBands, rowTops, timeTicks } from './heatmap-layout.js';
import { eventText, hasBorders, rowOf, runs } from './heatmap-model.js';
import { markOf, paint, shapes } from './heatmap-paint.js';
import { hotKeyAddress, hotKeyText, sampledBytes } from './hot-keys.js';
import { href } from './router.js';
import { isDark, onThemeChange } from './theme.js';
import { keyText } from './widgets.js';

const characterWidth = 7.3; // of a label, in pixels
const kindNames = { all: 'Requests', reads: 'Reads', writes: 'Writes' };
const px = (n) => `${n}px`;

/** shardAddress returns the address of the busiest shard of a row. */
export function shardAddress(row) {
  return row.shard ? href(`shards/${row.shard}`) : href('shards', { q: formatKey(row.start) });
}

export class HeatChart {
  #legend = h('.heat-legend');
  #keys = h('.heat-keys');
  #shards = h('.heat-shards');
  #times = h('.heat-times', { 'aria-hidden': true });
  #canvas = h('canvas');
  #cursorMarks = h('.heat-cursor', { hidden: true });
  #tooltip = h('.heat-tooltip', { hidden: true, 'aria-hidden': true });
  #plot = h('.heat-plot', {
    tabindex: 0, role: 'application', 'aria-label': 'Heat map. Arrow keys move through keys and time, and Enter opens the shard.',
    onpointermove: (event) => event.pointerType === 'mouse' && this.#point(event),
    onpointerleave: (event) => event.pointerType === 'mouse' && this.#moveCursor(),
    onpointerdown: (event) => (this.#touched = event.pointerType !== 'mouse'),
    onclick: (event) => this.#click(event),
    onkeydown: (event) => this.#keydown(event),
    onblur: () => this.#moveCursor(),
  }, this.#canvas, this.#cursorMarks, this.#tooltip);

  element = h('.heat', this.#legend, h('.heat-grid', this.#keys, this.#plot, this.#shards, this.#times));

  #zoomAddress;
  #shown; // {map, kind, prefix}
  #view; // that, as it is painted
  #cursor; // {key, unix}: it stays with its keys and its time when the map changes
  #pointer; // the mouse's last event, while the cursor follows it
  #touched = false;

  /** zoomAddress(prefix) returns the address of the map of a prefix. */
  constructor(signal, zoomAddress) {
    this.#zoomAddress = zoomAddress;
    const observer = new ResizeObserver(() => requestAnimationFrame(() => this.#draw()));
    observer.observe(this.#plot);
    signal.addEventListener('abort', () => observer.disconnect());
    onThemeChange(() => this.#draw(), signal);
  }

  show(map, kind, prefix) {
    this.#shown = { map, kind, prefix };
    this.#draw();
  }

  #draw() {
    const { clientWidth: width, clientHeight: height } = this.#plot;
    if (!this.#shown || width === 0) return;
    const { map, kind } = this.#shown;
    this.#view = { ...this.#shown, width, tops: rowTops(map, height), scale: colorScale(map, kind, isDark()) };
    paint(this.#canvas, this.#view);
    update(this.#legend, legend(this.#view));
    update(this.#keys, keyAxis(this.#view, Math.floor((this.#keys.clientWidth - 18) / characterWidth), this.#zoomAddress));
    update(this.#shards, shardAxis(this.#view));
    update(this.#times, timeAxis(this.#view));
    if (this.#pointer) this.#point(this.#pointer);
    else this.#drawCursor();
  }

  #cell() {
    if (!this.#cursor || !this.#view) return undefined;
    const { map } = this.#view;
    return { row: rowOf(map, this.#cursor.key), step: clamp(Math.floor((this.#cursor.unix - map.startUnix) / map.stepSeconds), map.steps) };
  }

  #moveCursor(cell, pointer) {
    const map = this.#view?.map;
    this.#pointer = pointer;
    this.#cursor = cell && { key: map.rows[clamp(cell.row, map.rows.length)].start, unix: map.startUnix + clamp(cell.step, map.steps) * map.stepSeconds };
    this.#drawCursor();
  }

  #point(event) {
    if (!this.#view) return;
    const { map, tops, width } = this.#view;
    const box = this.#canvas.getBoundingClientRect();
    const [x, y] = [event.clientX - box.left, event.clientY - box.top];
    this.#moveCursor({ row: tops.findLastIndex((top) => top <= y), step: Math.floor((x / width) * map.steps) }, this.#touched && event.type === 'click' ? undefined : event);
  }

  // A finger cannot hover. So its first tap shows the tooltip, and a second one nearby opens the shard that the tooltip names.
  #click(event) {
    const before = this.#cell();
    this.#point(event);
    const cell = this.#cell();
    if (!cell) return;
    if (!this.#touched) this.#open(cell);
    else if (before && Math.hypot(...['x', 'y'].map((axis) => this.#middle(cell)[axis] - this.#middle(before)[axis])) < 24) this.#open(before);
  }

  #open(cell) {
    location.hash = shardAddress(this.#view.map.rows[cell.row]);
  }

  #keydown(event) {
    if (!this.#view || event.altKey || event.ctrlKey || event.metaKey) return;
    const { map } = this.#view;
    const cell = this.#cell();
    const move = { ArrowUp: [-1, 0], ArrowDown: [1, 0], ArrowLeft: [0, -1], ArrowRight: [0, 1], PageUp: [-10, 0], PageDown: [10, 0], Home: [0, -map.steps], End: [0, map.steps] }[event.key];
    if (event.key === 'Enter' && cell) this.#open(cell);
    if (event.key === 'Escape') this.#moveCursor();
    if (!move) return;
    event.preventDefault();
    this.#touched = false;
    this.#moveCursor(cell ? { row: cell.row + move[0], step: cell.step + move[1] } : hottestNow(this.#view));
    announce(this.#tooltip.innerText);
  }

  #middle({ row, step }) {
    const { map, tops, width } = this.#view;
    return { x: ((step + 0.5) / map.steps) * width, y: (tops[row] + tops[row + 1]) / 2 };
  }

  #drawCursor() {
    const cell = this.#cell();
    this.#cursorMarks.hidden = this.#tooltip.hidden = !cell;
    if (!cell) return;
    const { map, tops, width } = this.#view;
    const { x, y } = this.#middle(cell);
    const properties = { '--top': tops[cell.row], '--height': tops[cell.row + 1] - tops[cell.row], '--left': (cell.step / map.steps) * width, '--width': width / map.steps };
    for (const [name, value] of Object.entries(properties)) this.#cursorMarks.style.setProperty(name, px(value));

    const near = map.events.filter((event) => {
      const mark = markOf(event, this.#view);
      return Math.abs(mark.x - x) <= 8 + width / map.steps / 2 && (Math.abs(mark.y - y) <= 10 || (event.firstRow <= cell.row && cell.row <= event.lastRow));
    });
    fill(this.#tooltip, tooltip(map, cell, near, this.#touched));
    const { offsetWidth, offsetHeight } = this.#tooltip;
    const beside = x + 16 + offsetWidth <= width ? x + 16 : x - 16 - offsetWidth;
    this.#tooltip.style.left = px(Math.max(beside, Math.min(0, width - offsetWidth)));
    this.#tooltip.style.top = px(y + 16 + offsetHeight <= tops.at(-1) ? y + 16 : Math.max(0, y - 16 - offsetHeight));
  }
}

const clamp = (index, length) => Math.min(Math.max(index, 0), length - 1);

function hottestNow({ map, kind }) {
  const rates = map.rows.map((row) => row[kind].at(-1));
  return { row: rates.indexOf(Math.max(...rates)), step: map.steps - 1 };
}

function tooltip(map, { row: index, step }, events, touched) {
  const row = map.rows[index];
  const start = (map.startUnix + step * map.stepSeconds) * 1000;
  const fact = (name, ...value) => [h('dt', name), h('dd', value)];
  const target = row.shard ? `shard ${row.shard}` : 'its shard';
  return [
    h('p.heat-rates', h('strong', rate(row.reads[step])), ' reads ', h('strong', rate(row.writes[step])), ' writes'),
    h('dl.facts',
      fact('Time', `${clock(start)} to ${clock(start + map.stepSeconds * 1000)}`),
      fact('From', row.start.length > 0 ? keyText(row.start) : 'the first key'),
      fact('Up to', row.end ? keyText(row.end) : 'the end'),
      row.hotKey && fact('Hot key', hotKeyText(row.hotKey, sampledBytes.heatMap)),
      row.shard && fact('Shard', row.shards > 1 ? `${row.shard}, the busiest of ${row.shards}` : row.shard)),
    map.missing[step] > 0 && h('p.heat-missing', `Data is missing from ${plural(map.missing[step], 'node')}.`),
    events.slice(0, 3).map((event) => h('p.heat-event', mark(event.kind), `${eventText(event)} at ${clock(event.unix * 1000)}.`)),
    h('p.muted', touched ? `Tap again for ${target}.` : `Click or press Enter to open ${target} and see its hot keys.`),
  ];
}

/** mark returns the mark of an event, as the map has it. */
export function mark(kind) {
  return svg('svg.heat-mark', { viewBox: '-8 -8 16 16', 'aria-hidden': true }, svg('path', { d: shapes[kind] ?? shapes.move }));
}

function legend({ map, kind, scale }) {
  const ticks = [scale.low, scale.high];
  for (let power = 10 ** Math.ceil(Math.log10(scale.low)); power < scale.high; power *= 10) {
    if (scale.fraction(power) > 0.14 && scale.fraction(power) < 0.86) ticks.push(power);
  }
  return [
    h('.heat-scale', h('span', `${kindNames[kind]} per second, by row`),
      h('.heat-ramp', { style: { 'background-image': `linear-gradient(to right, ${scale.stops})` } },
        ticks.sort((a, b) => a - b).map((tick) => h('span', { style: { left: `${scale.fraction(tick) * 100}%` } }, compact(Number(tick.toPrecision(2))))))),
    h('ul.heat-marks', Object.keys(shapes).map((name) => h('li', mark(name), name)),
      map.missing.some(Boolean) && h('li', h('span.heat-hatch'), 'incomplete data')),
  ];
}

function keyAxis(view, characters, zoomAddress) {
  const { map, tops, prefix } = view;
  return [
    keyLabels(view, characters).map(({ kind, key, text, y }) => {
      const [whole, style] = [formatKey(key), { top: px(y - labelHeight / 2) }];
      const label = h('bdi', { dir: 'ltr' }, text);
      if (kind === 'prefix') return h('a.heat-label.prefix', { style, href: zoomAddress(key), title: `Show only ${whole}` }, label);
      if (kind === 'hot') return h('a.heat-label.hot', { style, href: hotKeyAddress(key, sampledBytes.heatMap), title: `Hot key ${whole}` }, label);
      return h('span.heat-label', { style, title: whole }, label);
    }),
    prefixBands(map, prefix).map(({ first, end }) => h('span.heat-bracket', { style: { top: px(tops[first] + 1), height: px(Math.max(1, tops[end] - tops[first] - 2)) } })),
  ];
}

function shardAxis({ map, tops }) {
  const bands = runs(map.rows, (a, b) => a.shard === b.shard && a.shards === 1 && b.shards === 1)
    .filter(({ first, end }) => map.rows[first].shards === 1 && tops[end] - tops[first] >= (hasBorders(map) ? 11 : labelHeight));
  return bands.map(({ first, end }) => h('a', { href: shardAddress(map.rows[first]), style: { top: px(tops[first] + 1), height: px(tops[end] - tops[first] - 1) } },
    `shard ${map.rows[first].shard}`));
}

function timeAxis({ map, width }) {
  const { ticks, seconds } = timeTicks(map, width);
  return ticks.filter(({ fraction }) => fraction * width < width - 12)
    .map(({ unix, fraction }) => h('span', { style: { left: `${fraction * 100}%` } }, clock(unix * 1000, { seconds })));
}
