// The fragment of the URL names the page and holds its filters, so that every view has a link:
// #/connections?q=billing&sort=-pending

/** Returns the name and the parameters of the current page. */
export function current() {
  const [, page = '', query = ''] = /^#\/([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  return { page, parameters: new URLSearchParams(query) };
}

/**
 * Returns the link to a page.
 * @param {string} page
 * @param {Record<string, string> | URLSearchParams} parameters
 */
export function link(page, parameters = {}) {
  const query = String(new URLSearchParams(parameters));
  return `#/${page}${query && '?'}${query}`;
}

/**
 * Changes parameters of the current page without a new entry in the browser's history.
 * An empty value removes a parameter.
 * @param {Record<string, string>} changes
 */
export function change(changes) {
  const { page, parameters } = current();
  for (const [name, value] of Object.entries(changes)) {
    if (value) parameters.set(name, value);
    else parameters.delete(name);
  }
  history.replaceState(null, '', link(page, parameters));
}
