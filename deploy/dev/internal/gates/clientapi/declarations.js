// Prints what src/index.ts exports, one fact on each line. A compatible change only adds lines.
// The argument is a node_modules directory that has TypeScript's compiler API and the types of Node.js.

import { createRequire } from "node:module";

const modules = process.argv[1];
const ts = createRequire(`${modules}/`)("@typescript/typescript6");
const entry = "src/index.ts";
const { config } = ts.readConfigFile("tsconfig.json", ts.sys.readFile);
const { options } = ts.parseJsonConfigFileContent(config, ts.sys, ".");
const program = ts.createProgram([entry], { ...options, typeRoots: [`${modules}/@types`] });
const checker = program.getTypeChecker();

/** @param {any} type */
function spell(type) {
  return checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation);
}

/** Prints each alternative of a union separately, so that a release may add some.
 * @param {string} name
 * @param {any} type */
function printAlternatives(name, type) {
  for (const alternative of type.isUnion() ? type.types : [type]) {
    console.log(`${name}: ${spell(alternative)}`);
  }
}

/** @param {string} name
 * @param {any[]} signatures */
function printSignatures(name, signatures) {
  for (const signature of signatures) {
    console.log(`${name} returns ${spell(signature.getReturnType())}`);
    for (const [i, parameter] of signature.parameters.entries()) {
      printAlternatives(`${name} parameter ${i + 1}`, checker.getTypeOfSymbol(parameter));
    }
    for (let count = signature.minArgumentCount; count <= signature.parameters.length; count++) {
      console.log(`${name} can be called with ${count} arguments`);
    }
  }
}

/** Inherited members of the standard library, such as those of Error, are not the client's own.
 * @param {any} member */
function isOwnAndPublic(member) {
  const declaration = member.valueDeclaration;
  if (declaration === undefined || declaration.getSourceFile().isDeclarationFile) {
    return false;
  }
  const isPrivate = member.name.startsWith("#") || (ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.Private) !== 0;
  return !isPrivate;
}

/** @param {string} owner
 * @param {any} type */
function printMembers(owner, type) {
  for (const member of type.getProperties().filter(isOwnAndPublic)) {
    const name = `${owner}.${member.name}`;
    if (member.flags & ts.SymbolFlags.Method) {
      printSignatures(name, checker.getTypeOfSymbol(member).getCallSignatures());
    } else {
      printAlternatives(name, checker.getTypeOfSymbol(member));
    }
  }
}

/** Programs write objects of an interface, so a new required member breaks them.
 * @param {string} name
 * @param {any} type */
function printRequiredMembers(name, type) {
  const required = type.getProperties().filter((/** @type {any} */ member) => !(member.flags & ts.SymbolFlags.Optional));
  const names = required.map((/** @type {any} */ member) => member.name);
  console.log(`${name} requires only [${names.sort().join(", ")}]`);
}

for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(entry)))) {
  const name = exported.name;
  const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  if (symbol.flags & ts.SymbolFlags.Value) {
    const value = checker.getTypeOfSymbol(symbol);
    console.log(`${name} is a value`);
    printSignatures(name, value.getCallSignatures());
    printSignatures(`new ${name}`, value.getConstructSignatures());
    printMembers(`typeof ${name}`, value);
  }
  if (symbol.flags & ts.SymbolFlags.Type) {
    const type = checker.getDeclaredTypeOfSymbol(symbol);
    printAlternatives(`type ${name}`, type);
    printMembers(name, type);
    for (const base of type.getBaseTypes() ?? []) {
      console.log(`${name} extends ${spell(base)}`);
    }
    if (symbol.flags & ts.SymbolFlags.Interface) {
      printRequiredMembers(name, type);
    }
  }
}
