// Starts the browser of the tests: the program in CHROMIUM, or Debian's headless shell of Chromium. The full browser needs
// about twice the CPU time to open a page, because it also renders its own window.
import { chromium } from "playwright-core";

/** Starts the browser. The error of a failed start names the missing program. */
export function launch() {
  const executablePath = process.env.CHROMIUM || "/usr/bin/chromium-headless-shell";
  // The pages live too briefly for V8's optimizing compilers or a process that emulates a GPU to pay off.
  const args = ["--js-flags=--max-opt=1", "--disable-gpu", "--disable-software-rasterizer", "--in-process-gpu"];
  // Chromium's sandbox does not work for root.
  if (process.getuid?.() === 0) args.push("--no-sandbox");
  return chromium.launch({ executablePath, args });
}
