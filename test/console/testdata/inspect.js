// Returns what is wrong with the page that is shown, as a list of sentences.
(() => {
  const faults = new Set();
  const describe = (element) => `<${element.localName} class="${element.getAttribute('class') ?? ''}"> "${element.textContent.slice(0, 40)}"`;

  const root = document.documentElement;
  if (root.scrollWidth > root.clientWidth) faults.add(`the page is ${root.scrollWidth} px wide on a screen of ${root.clientWidth}`);
  for (const element of document.querySelectorAll('#navigation, #navigation a, #condition, #user button, .heat-label')) {
    if (element.scrollWidth > element.clientWidth + 1) faults.add(`${describe(element)} is clipped`);
  }
  const frame = [...document.querySelectorAll('.brand, #condition, #user > *, #theme')].map((element) => element.getBoundingClientRect()).filter((box) => box.width > 0);
  if (frame.some((box, i) => i > 0 && box.top < frame[i - 1].bottom && box.left < frame[i - 1].right - 1)) faults.add('parts of the header overlap');
  for (const key of document.querySelectorAll('td .key')) {
    const [lines, cell] = [new Set([...key.getClientRects()].map((box) => box.top)).size, key.closest('td')];
    if (lines > 1 && cell.clientWidth < 110) faults.add(`${describe(key)} is in ${lines} pieces in a column of ${cell.clientWidth} px`);
  }
  if (document.querySelectorAll('h1:not(dialog *)').length !== 1) faults.add('the page needs exactly one <h1>');
  if (document.querySelector('#injected, [onerror], [onload], a[href^="javascript" i]')) faults.add('a text has become markup');

  const text = `${document.title}\n${document.body.innerText}`;
  const slip = text.match(/.{0,30}(\bundefined\b|\bNaN\b|\bnull\b|\bInfinity\b|\[object \w+\]|Invalid Date).{0,30}/);
  if (slip) faults.add(`the page says "${slip[0]}"`);
  const hidden = text.match(/[\0-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/);
  if (hidden) faults.add(`the page has the control character ${escape(hidden[0])} unescaped`);
  if (document.body.textContent.length > 1 << 20) faults.add(`the page has ${document.body.textContent.length} characters`);

  // Contrast, as WCAG defines it. A canvas mixes translucent colours, and reads every notation.
  const pixel = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true });
  const luminances = new Map();
  function luminance(layers) {
    if (!luminances.has(layers.join())) {
      for (pixel.fillStyle of ['white', ...layers]) pixel.fillRect(0, 0, 1, 1);
      const [r, g, b] = [...pixel.getImageData(0, 0, 1, 1).data].map((v) => (v <= 10 ? v / 3294 : ((v / 255 + 0.055) / 1.055) ** 2.4));
      luminances.set(layers.join(), 0.2126 * r + 0.7152 * g + 0.0722 * b);
    }
    return luminances.get(layers.join());
  }
  const backgrounds = (element) => (element ? [...backgrounds(element.parentElement), getComputedStyle(element).backgroundColor] : []);
  for (const element of document.querySelectorAll('body *:not(svg *)')) {
    const hasText = [...element.childNodes].some((node) => node.nodeType === Node.TEXT_NODE && node.data.trim());
    if (!hasText || !element.checkVisibility() || element.closest(':disabled, .visually-hidden')) continue;
    const behind = backgrounds(element);
    const [a, b] = [luminance(behind), luminance([...behind, getComputedStyle(element).color])];
    const contrast = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
    if (contrast < 4.5) faults.add(`${describe(element)} has a contrast of ${contrast.toFixed(1)}, and needs 4.5`);
  }
  const dark = luminance(backgrounds(document.body)) < 0.5;
  if (dark !== matchMedia('(prefers-color-scheme: dark)').matches) faults.add('the page does not follow the colour scheme');

  return [...faults].slice(0, 10);
})();
