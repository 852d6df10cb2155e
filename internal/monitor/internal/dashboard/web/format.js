// Formats numbers for people.

/** Stands for a figure that does not exist. */
export const none = '–';

const grouped = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });

/**
 * @param {number} n
 * @param {number} step
 * @param {string[]} units
 */
function scaled(n, step, units) {
  let unit = 0;
  for (; Math.abs(n) >= 999.5 && unit < units.length - 1; unit++) n /= step;
  return short.format(Math.abs(n) < 1 ? Math.round(n * 100) / 100 : n) + units[unit];
}

/** @param {number} n */
export const count = (n) => (Math.abs(n) < 1e7 ? grouped.format(n) : compact(n));

/** @param {number} n */
export const compact = (n) => scaled(n, 1000, ['', 'k', 'M', 'G', 'T']);

/** @param {number} n */
export const bytes = (n) => scaled(Math.round(n), 1024, [' B', ' KiB', ' MiB', ' GiB', ' TiB', ' PiB']);

/** @param {number} n */
export const rate = (n) => `${compact(n)}/s`;

/** @param {number} n */
export const byteRate = (n) => `${bytes(n)}/s`;

/** @param {number} share From 0 to 1. */
export const percent = (share) => `${share > 0 && share < 0.0995 ? (100 * share).toFixed(1) : Math.round(100 * share)} %`;

/** @param {number} nanoseconds */
export const duration = (nanoseconds) => (nanoseconds === 0 ? '0' : scaled(nanoseconds / 1000, 1000, [' µs', ' ms', ' s']));

/**
 * Formats a long time with its two largest units.
 * @param {number} milliseconds
 */
export function age(milliseconds) {
  const s = Math.max(Math.floor(milliseconds / 1000), 0);
  if (s < 60) return `${s} s`;
  if (s < 600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} min`;
  return `${Math.floor(s / 86400)} d ${Math.floor((s % 86400) / 3600)} h`;
}

/**
 * Formats a time of any length. Below a minute, it has three digits.
 * @param {number} milliseconds
 */
export const length = (milliseconds) => (milliseconds < 60_000 ? duration(milliseconds * 1e6) : age(milliseconds));

/** @param {number} milliseconds Unix time. */
export const clock = (milliseconds) => new Date(milliseconds).toLocaleTimeString('en-GB');

/**
 * Puts a sign before a change.
 * @param {(n: number) => string} format
 * @returns {(n: number) => string}
 */
export const signed = (format) => (n) => `${n > 0 ? '+' : '−'}${format(Math.abs(n))}`;

/**
 * @param {number} n
 * @param {string} noun In the singular.
 */
export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? '' : 's'}`;
