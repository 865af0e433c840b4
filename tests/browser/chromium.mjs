// Starts the browser of the tests: the program in CHROMIUM, or Debian's headless shell of Chromium. The full browser needs
// about twice the CPU time to open a page, because it also renders its own window.
import { chromium } from "playwright-core";

/** Starts the browser. The error of a failed start names the missing program. */
export function launch() {
  const executablePath = process.env.CHROMIUM || "/usr/bin/chromium-headless-shell";
  // Chromium's sandbox does not work for root.
  const args = process.getuid?.() === 0 ? ["--no-sandbox"] : [];
  return chromium.launch({ executablePath, args });
}
