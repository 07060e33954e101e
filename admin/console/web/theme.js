// Light and dark. The page follows the system until the user chooses; the browser remembers that choice.

const storageKey = 'kiloraft-theme';
const systemDark = matchMedia('(prefers-color-scheme: dark)');
const events = new EventTarget();

export function isDark() {
  const chosen = document.documentElement.dataset.theme;
  return chosen ? chosen === 'dark' : systemDark.matches;
}

/** color returns the value of a token of style.css for a canvas: color('--accent') is "rgb(…)". */
export function color(token) {
  const probe = document.getElementById('announcer');
  probe.style.color = `var(${token})`;
  return getComputedStyle(probe).color;
}

/** onThemeChange calls a function after each change, until the signal ends. */
export function onThemeChange(listener, signal) {
  events.addEventListener('change', listener, { signal });
}

/** toggleTheme changes to the other theme. If that is the system's, the page follows the system again. */
export function toggleTheme() {
  const dark = !isDark();
  apply(dark === systemDark.matches ? '' : dark ? 'dark' : 'light');
  withStorage((storage) => storage.setItem(storageKey, document.documentElement.dataset.theme));
}

function apply(theme) {
  document.documentElement.dataset.theme = theme;
  events.dispatchEvent(new Event('change'));
}

function withStorage(use) {
  try {
    return use(localStorage);
  } catch {
    return null; // the browser forbids it, so a choice lasts as long as the page
  }
}

apply(withStorage((storage) => storage.getItem(storageKey)) ?? '');
systemDark.addEventListener('change', () => events.dispatchEvent(new Event('change')));
