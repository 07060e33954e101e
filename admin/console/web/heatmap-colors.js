// The colours of the heat map's rates.

// Lightness alone orders the colours, so the colour-blind read them, too. The hottest stands out most from the page.
const ramps = {
  dark: ['#231a4a', '#451577', '#721f81', '#9f2f7f', '#cd4071', '#f1605d', '#fd9567', '#fec98d', '#fcfdbf'],
  light: ['#fdf3cf', '#fedd9f', '#feb47b', '#fb8761', '#e9576a', '#b93a7b', '#862781', '#55137d', '#221150'],
};

/** colorScale returns a logarithmic scale over at most three powers of ten: {low, high, stops, fraction(rate), color(rate)}. */
export function colorScale(map, kind, dark) {
  let [least, high] = [Infinity, 0];
  for (const row of map.rows) {
    for (const rate of row[kind]) if (rate > 0) [least, high] = [Math.min(least, rate), Math.max(high, rate)];
  }
  high ||= 10;
  const low = Math.min(Math.max(least, high / 1000), high / 10);
  const stops = ramps[dark ? 'dark' : 'light'];
  const channels = stops.map((stop) => [1, 3, 5].map((at) => parseInt(stop.slice(at, at + 2), 16)));
  const fraction = (rate) => Math.min(1, Math.max(0, Math.log(rate / low) / Math.log(high / low)));
  function color(rate) {
    const at = fraction(rate) * (stops.length - 1);
    const i = Math.min(Math.floor(at), stops.length - 2);
    return channels[i].map((value, c) => value + (channels[i + 1][c] - value) * (at - i));
  }
  return { low, high, stops, fraction, color };
}
