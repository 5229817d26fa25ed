import js from "@eslint/js";
import typescript from "typescript-eslint";

// tsc reports undefined names, and knows Node.js's globals.
export default [
  js.configs.recommended,
  ...typescript.configs.recommended,
  { rules: { "no-undef": "off" } },
];
