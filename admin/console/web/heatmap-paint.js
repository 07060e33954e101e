// Paints the cells of the heat map on a canvas, and over them the borders of shards, the steps that lack a node, and the events.

import { hasBorders, runs } from './heatmap-model.js';
import { color } from './theme.js';

/** shapes are the outlines of the events' marks, around the origin. Changes of replicas look like moves. */
export const shapes = {
  split: 'M0 -6.5 6.5 0 0 6.5 -6.5 0Z',
  merge: 'M-5 0a5 5 0 1 0 10 0a5 5 0 1 0 -10 0Z',
  move: 'M-4.5 -6 6.5 0 -4.5 6Z',
};

// Marks are white with a dark edge, which shows on every colour of both themes.
const [markFill, markEdge] = ['#ffffff', '#10141c'];
// With more events than these the marks have no words, or are small.
const [namedEventsMax, largeMarksMax] = [8, 80];

/** markOf returns the middle of an event's mark. */
export function markOf(event, { map, tops, width }) {
  const y = event.kind === 'split' || event.kind === 'merge' ? tops[event.firstRow] : (tops[event.firstRow] + tops[event.lastRow + 1]) / 2;
  return { x: (event.position / map.steps) * width, y: Math.min(Math.max(y, 7), tops.at(-1) - 7) };
}

/** paint paints a view: {map, kind, scale, tops, width}. */
export function paint(canvas, view) {
  const { map, tops, width } = view;
  const [height, ratio] = [tops.at(-1), devicePixelRatio];
  [canvas.width, canvas.height] = [Math.round(width * ratio), Math.round(height * ratio)];
  const context = canvas.getContext('2d');
  paintCells(context, view, ratio);
  context.scale(ratio, ratio);
  const xOf = (position) => (position / map.steps) * width;
  paintMissing(context, map, xOf, height);
  if (hasBorders(map)) paintBorders(context, view, xOf);
  paintEvents(context, view);
}

// paintCells paints on whole pixels of the device, or seams would show between the cells.
function paintCells(context, { map, kind, scale, tops, width }, ratio) {
  const lefts = Array.from({ length: map.steps + 1 }, (_, step) => Math.round((step / map.steps) * width * ratio));
  map.rows.forEach((row, i) => {
    const [top, bottom] = [Math.round(tops[i] * ratio), Math.round(tops[i + 1] * ratio)];
    row[kind].forEach((rate, step) => {
      if (rate <= 0) return;
      context.fillStyle = `rgb(${scale.color(rate).map(Math.round)})`;
      context.fillRect(lefts[step], top, lefts[step + 1] - lefts[step], bottom - top);
    });
  });
}

function paintMissing(context, map, xOf, height) {
  for (const { first, end } of runs(map.missing, (a, b) => a > 0 === b > 0)) {
    if (map.missing[first] === 0) continue;
    context.save();
    context.beginPath();
    context.rect(xOf(first), 0, xOf(end) - xOf(first), height);
    context.clip();
    context.beginPath();
    for (let x = Math.floor(xOf(first) / 10) * 10; x < xOf(end) + height; x += 10) {
      context.moveTo(x, 0);
      context.lineTo(x - height, height);
    }
    Object.assign(context, { strokeStyle: color('--muted'), globalAlpha: 0.6 });
    context.stroke();
    context.restore();
  }
}

// paintBorders begins the border of a shard where it was split off.
function paintBorders(context, { map, tops, width }, xOf) {
  context.save();
  Object.assign(context, { fillStyle: color('--text'), globalAlpha: 0.45 });
  for (const { first } of runs(map.rows, (a, b) => a.shard === b.shard).slice(1)) {
    const split = map.events.findLast((event) => event.kind === 'split' && event.firstRow === first);
    const x = split ? xOf(split.position) : 0;
    context.fillRect(x, tops[first], width - x, 1);
  }
  context.restore();
}

function paintEvents(context, view) {
  const { map, tops, width } = view;
  const size = map.events.length > largeMarksMax ? 0.55 : 1;
  const draw = (path, widths) => widths.forEach((lineWidth, i) => {
    Object.assign(context, { lineWidth, strokeStyle: [markEdge, markFill][i] });
    context.stroke(path);
  });
  Object.assign(context, { lineJoin: 'round', fillStyle: markFill, textBaseline: 'middle', font: `600 11px ${getComputedStyle(context.canvas).fontFamily}` });
  for (const event of map.events.filter(({ kind }) => kind !== 'split' && kind !== 'merge')) {
    const { x } = markOf(event, view);
    draw(new Path2D(`M${x} ${tops[event.firstRow] + 1}V${tops[event.lastRow + 1] - 1}`), [3 * size, 1.2 * size]);
  }
  for (const event of map.events) {
    const { x, y } = markOf(event, view);
    const mark = new Path2D();
    mark.addPath(new Path2D(shapes[event.kind] ?? shapes.move), new DOMMatrix([size, 0, 0, size, x, y]));
    draw(mark, [3 * size]);
    context.fill(mark);
  }
  if (map.events.length <= namedEventsMax && width > 480) paintNames(context, view);
}

// paintNames leaves a name out that would cover another mark or name.
function paintNames(context, view) {
  const marks = view.map.events.map((event) => ({ ...markOf(event, view), name: event.kind }));
  const named = [];
  for (const mark of marks) {
    const width = context.measureText(mark.name).width + 12;
    const left = mark.x + 11 + width < view.width ? mark.x + 11 : mark.x - 11 - width;
    if (marks.some((other) => other !== mark && Math.abs(other.y - mark.y) < 17 && other.x > left - 8 && other.x < left + width + 8)) continue;
    if (named.some((other) => Math.abs(other.y - mark.y) < 17 && other.left < left + width && left < other.left + other.width)) continue;
    named.push({ y: mark.y, left, width });
    context.beginPath();
    context.roundRect(left, mark.y - 8, width, 16, 8);
    context.fillStyle = markEdge;
    context.fill();
    context.fillStyle = markFill;
    context.fillText(mark.name, left + 6, mark.y + 0.5);
  }
}
