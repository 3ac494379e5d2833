// The light or dark theme. It follows the system until the user chooses the other one.

const KEY = 'segue.theme';
const systemDark = matchMedia('(prefers-color-scheme: dark)');
const system = () => (systemDark.matches ? 'dark' : 'light');

export const otherTheme = () =>
  (document.documentElement.dataset.theme === 'dark' ? 'light' : 'dark');

function apply() {
  document.documentElement.dataset.theme = localStorage.getItem(KEY) ?? system();
  dispatchEvent(new Event('themechange'));
}

export function toggleTheme() {
  if (otherTheme() === system()) localStorage.removeItem(KEY);
  else localStorage.setItem(KEY, otherTheme());
  apply();
}

systemDark.addEventListener('change', apply);
apply();
