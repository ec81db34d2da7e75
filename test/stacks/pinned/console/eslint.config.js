import js from "@eslint/js";
import { defineConfig } from "eslint/config";

export default defineConfig(js.configs.recommended, {
  rules: {
    // tsc knows the browser's globals, and finds unknown names.
    "no-undef": "off",
    eqeqeq: "error",
    "no-var": "error",
    "prefer-const": "error",
  },
});
