import js from "@eslint/js";
import globals from "globals";

const markup = ["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTMLUnsafe", "srcdoc"];

export default [
  js.configs.recommended,
  {
    languageOptions: { globals: globals.browser },
    rules: {
      eqeqeq: "error",
      "max-lines": ["error", 600],
      "no-eval": "error",
      "no-implied-eval": "error",
      "no-new-func": "error",
      "no-restricted-properties": [
        "error",
        ...markup.map((property) => ({ property, message: "User text must stay text. Use h()." })),
      ],
      "no-var": "error",
      "prefer-const": "error",
    },
  },
  {
    files: ["tests/**", "scripts/**", "*.config.js"],
    languageOptions: { globals: globals.node },
    // Playwright reads a fixture's dependencies from its first parameter, even if it has none.
    rules: { "no-empty-pattern": ["error", { allowObjectPatternsAsParameters: true }] },
  },
];
