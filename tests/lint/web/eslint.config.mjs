// run.py copies this file next to the installed packages.
import js from "@eslint/js";

const MARKUP = ["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTMLUnsafe", "srcdoc", "write"];

export default [js.configs.recommended, {
  rules: {
    "no-undef": "off", // tsc checks the names
    "no-eval": "error",
    "no-implied-eval": "error",
    "no-new-func": "error",
    "no-restricted-properties": ["error", ...MARKUP.map((property) => ({property, message: "Use dom.js."}))],
    "no-var": "error",
    "prefer-const": "error",
    "eqeqeq": "error",
    "max-len": ["error", 120],
  },
}];
