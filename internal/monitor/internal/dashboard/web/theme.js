// The page follows the system's choice of light or dark until the user presses the button.

const key = 'peregrine-theme';
const root = document.documentElement;

/** @param {HTMLElement} button */
export function startTheme(button) {
  const dark = () => (root.dataset.theme ? root.dataset.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches);
  const label = () => {
    button.title = button.ariaLabel = dark() ? 'Use the light theme' : 'Use the dark theme';
  };
  try {
    root.dataset.theme = localStorage.getItem(key) ?? '';
  } catch {
    // The browser forbids storage, so a choice lasts only as long as the page.
  }
  label();
  button.addEventListener('click', () => {
    root.dataset.theme = dark() ? 'light' : 'dark';
    label();
    try {
      localStorage.setItem(key, root.dataset.theme);
    } catch {
      // See above.
    }
  });
}
