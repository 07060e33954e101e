// A chart of lines over time, drawn by uPlot. Its legend is text: it has the newest values, or those under the pointer. The arrow keys
// move through time, too.

import { announce, h, loadStylesheet, update } from './dom.js';
import { clock } from './format.js';
import { color, onThemeChange } from './theme.js';
import uPlot from './third_party/uplot/uPlot.esm.js';

await loadStylesheet('third_party/uplot/uPlot.min.css');

const height = 170;
const binaryIncrements = Array.from({ length: 60 }, (_, power) => 2 ** power);

/**
 * Chart shows `lines`, each {field, label, color, dashed, filled}, until the signal ends. Its axis goes at least to `least`. With
 * `summed`, the value of an incomplete step is a lower bound.
 */
export class Chart {
  #options;
  #plot;
  #data = [[]];
  #incomplete = [];
  #legend = h('ul.legend');
  #time = h('span.muted.small');
  #canvas;

  constructor(options) {
    const { title, hint, signal } = (this.#options = options);
    this.#canvas = h('.plot', {
      tabindex: 0, role: 'img', 'aria-label': `Chart: ${title}. Use the arrow keys to read its values.`, style: { height: `${height}px` },
      onkeydown: (event) => this.#step(event), onblur: () => this.#plot?.setCursor({ left: -10, top: -10 }),
    });
    this.element = h('section.card.chart', h('header', h('h3', title, hint && h('span.muted', ` ${hint}`)), this.#time), this.#canvas, this.#legend);
    const resizes = new ResizeObserver(() => this.#plot?.setSize({ width: this.#canvas.clientWidth, height }));
    resizes.observe(this.#canvas);
    onThemeChange(() => this.#plot?.redraw(true, true), signal);
    signal.addEventListener('abort', () => {
      resizes.disconnect();
      this.#plot?.destroy();
    });
  }

  /**
   * show draws the lists of `series` over times in seconds. "NaN" is a gap in a line. So are the steps that are `incomplete`: they are
   * shaded, and what is known of them is dotted.
   */
  show(times, series, incomplete) {
    const values = (partial) => this.#options.lines.map(({ field }) =>
      times.map((_, i) => (typeof series[field]?.[i] === 'number' && incomplete[i] === partial ? series[field][i] : null)));
    this.#data = [times, ...values(false), ...values(true)];
    this.#incomplete = incomplete;
    if (this.#plot) this.#plot.setData(this.#data);
    else this.#plot = new uPlot(this.#plotOptions(), this.#data, this.#canvas);
    this.#showLegend();
  }

  #plotOptions() {
    const { lines, format, least, binary } = this.#options;
    const axis = { stroke: () => color('--muted'), font: `11px ${getComputedStyle(document.body).fontFamily}`, ticks: { show: false } };
    return {
      width: this.#canvas.clientWidth,
      height,
      padding: [10, 22, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false, y: false }, points: { show: false }, sync: { key: 'time' } },
      scales: { y: { range: (_, min, max) => [0, Math.max(least, (max ?? 0) * 1.1)] } },
      axes: [
        { ...axis, size: 26, space: 80, grid: { show: false }, values: (_, times, i, space, step) => times.map((t) => clock(t * 1000, { seconds: step < 60 })) },
        { ...axis, size: 58, space: 32, grid: { stroke: () => color('--border'), width: 1 }, values: (_, ticks) => ticks.map(format), ...(binary && { incrs: binaryIncrements }) },
      ],
      series: [{}, ...lines.map((line) => ({
        stroke: () => color(line.color),
        fill: line.filled ? () => translucent(line.color, 0.09) : undefined,
        width: line.dashed ? 1.25 : 1.75,
        dash: line.dashed ? [4 * devicePixelRatio, 3 * devicePixelRatio] : undefined,
        points: { show: false, size: 4, fill: () => color(line.color), filter: (plot, i) => isolated(plot.data[i]) },
      })), ...lines.map((line) => ({
        stroke: () => translucent(line.color, 0.7), width: 1.5, dash: [1.5 * devicePixelRatio, 4 * devicePixelRatio], points: { show: false },
      }))],
      hooks: { setCursor: [() => this.#showLegend()], drawClear: [(plot) => this.#shade(plot)] },
    };
  }

  #shade(plot) {
    const [times] = this.#data;
    const x = (i) => Math.round(plot.valToPos((times[Math.max(0, i - 1)] + times[Math.min(i, times.length - 1)]) / 2, 'x', true));
    plot.ctx.save();
    plot.ctx.fillStyle = color('--warning-soft');
    this.#incomplete.forEach((incomplete, i) => incomplete && plot.ctx.fillRect(x(i), plot.bbox.top, x(i + 1) - x(i), plot.bbox.height));
    plot.ctx.restore();
  }

  #showLegend() {
    const [times, ...values] = this.#data;
    const i = this.#plot?.cursor.idx ?? times.length - 1;
    update(this.#time, i >= 0 && i < times.length && clock(times[i] * 1000));
    const { lines, format, summed } = this.#options;
    const text = (n) => {
      const value = values[n][i] ?? values[lines.length + n][i] ?? null;
      return value === null ? '–' : `${summed && this.#incomplete[i] ? '≥ ' : ''}${format(value)}`;
    };
    update(this.#legend, lines.map((line, n) => h('li',
      h('span.swatch', { class: line.dashed ? 'dashed' : null, style: { color: `var(${line.color})` } }),
      h('span.muted', line.label), ' ', h('strong', text(n)), ' ')));
  }

  #step(event) {
    const [times] = this.#data;
    const last = times.length - 1;
    const now = this.#plot?.cursor.idx ?? last;
    const next = { ArrowLeft: Math.max(0, now - 1), ArrowRight: Math.min(last, now + 1), Home: 0, End: last }[event.key];
    if (next === undefined || last < 0) return;
    event.preventDefault();
    this.#plot.setCursor({ left: this.#plot.valToPos(times[next], 'x'), top: 0 });
    announce(`${this.#time.textContent}: ${this.#legend.textContent}`);
  }
}

// isolated returns the positions of the values between two gaps. No line shows them, so they get a dot.
function isolated(values) {
  return values.flatMap((value, i) => (value !== null && (values[i - 1] ?? null) === null && (values[i + 1] ?? null) === null ? [i] : []));
}

function translucent(token, alpha) {
  return color(token).replace(')', `, ${alpha})`).replace('rgb(', 'rgba(');
}
