"""Finds the mutants of a module: each replaces one expression or statement with a plausible fault.

Docstrings, annotations, log calls and help texts have none. An operator leaves out a change that another one makes
too: `if a == b` becomes `if True` and `if False`, and not also `if a != b`.
"""

from __future__ import annotations

import ast
import copy
from collections.abc import Iterator
from typing import Any, NamedTuple, TypeVar

Node = TypeVar("Node", bound=ast.AST)
Function = ast.FunctionDef | ast.AsyncFunctionDef

_OTHER_BOUND: dict[type, type[ast.cmpop]] = {ast.Lt: ast.LtE, ast.LtE: ast.Lt, ast.Gt: ast.GtE, ast.GtE: ast.Gt}
_OTHER_ARITHMETIC: dict[type, type[ast.operator]] = {
    ast.Add: ast.Sub,
    ast.Mult: ast.FloorDiv,
    ast.Div: ast.Mult,
    ast.FloorDiv: ast.Mult,
    ast.LShift: ast.RShift,
    ast.RShift: ast.LShift,
}
_OTHER_FUNCTION = {"any": "all", "all": "any", "min": "max", "max": "min"}
_METHODS_THAT_TRIM = {"strip", "lstrip", "rstrip", "lower", "upper", "removeprefix", "removesuffix", "replace"}
_UNCHANGED_CALLS = ("log.", "logger(", "former_names(", "TypeVar(")
_UNCHANGED_KEYWORDS = {"help", "description", "metavar", "frozen", "slots", "kw_only"}
_UNCHANGED_FIELDS = {"annotation", "returns", "bases", "format_spec", "pattern"}


class Change(NamedTuple):
    old: ast.expr | ast.stmt
    new: ast.expr | ast.stmt


def changes(tree: ast.Module) -> Iterator[tuple[Change, tuple[ast.AST, ...]]]:
    """Yield each change with the nodes around it, from the module inwards."""
    for node, parents in _walk(tree, ()):
        if isinstance(node, ast.stmt):
            for statement in _statements(node, parents):
                yield Change(node, statement), parents
        elif isinstance(node, ast.expr):
            for operator in _OPERATORS:
                for expression in operator(node, parents):
                    yield Change(node, expression), parents


def _walk(node: ast.AST, parents: tuple[ast.AST, ...]) -> Iterator[tuple[ast.AST, tuple[ast.AST, ...]]]:
    if _stays_unchanged(node):
        return
    yield node, parents
    for field, value in ast.iter_fields(node):
        if field not in _UNCHANGED_FIELDS:
            for child in value if isinstance(value, list) else [value]:
                if isinstance(child, ast.AST):
                    yield from _walk(child, (*parents, node))


def _stays_unchanged(node: ast.AST) -> bool:
    match node:
        case ast.Expr(ast.Constant()):
            return True
        case ast.Expr(ast.Call() as call) | (ast.Call() as call):
            return f"{ast.unparse(call.func)}(".startswith(_UNCHANGED_CALLS)
        case ast.keyword(arg=name):
            return name in _UNCHANGED_KEYWORDS
        case ast.If(test=ast.Name("TYPE_CHECKING")) | ast.Assign(targets=[ast.Name("__all__" | "__slots__")]):
            return True
    return False


def _with(node: Node, **fields: Any) -> Node:
    changed = copy.copy(node)
    vars(changed).update(fields)
    return changed


def _each_left_out(entries: list[Any]) -> Iterator[list[Any]]:
    for index in range(len(entries)):
        yield entries[:index] + entries[index + 1 :]


def _is_condition(node: ast.expr, parent: ast.AST) -> bool:
    if isinstance(parent, ast.comprehension):
        return node in parent.ifs
    return isinstance(parent, ast.If | ast.IfExp) and node is parent.test


def _conditions(node: ast.expr, parents: tuple[ast.AST, ...]) -> Iterator[ast.expr]:
    parent = parents[-1]
    if _is_condition(node, parent):
        yield from _constant_conditions(node)
    match node:
        case ast.BoolOp(values=values):
            for rest in _each_left_out(values):
                yield _with(node, values=rest) if len(rest) > 1 else rest[0]
        case ast.Constant(value=bool(value)) if not isinstance(parent, ast.While):
            yield ast.Constant(not value)
        case ast.Compare(ops=operators):
            for index, operator in enumerate(operators):
                if other := _OTHER_BOUND.get(type(operator)):
                    yield _with(node, ops=[*operators[:index], other(), *operators[index + 1 :]])
    is_comparison = isinstance(node, ast.Compare) or (isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not))
    if is_comparison and not _is_condition(node, parent) and not isinstance(parent, ast.BoolOp):
        yield from _constant_conditions(node)


def _constant_conditions(node: ast.expr) -> Iterator[ast.expr]:
    """An `and` that lacks a term is nearer to the original than `True` is, and an `or` than `False`."""
    operator = node.op if isinstance(node, ast.BoolOp) else None
    if not isinstance(operator, ast.And) and not isinstance(node, ast.NamedExpr):
        yield ast.Constant(True)
    if not isinstance(operator, ast.Or):
        yield ast.Constant(False)


def _numbers(node: ast.expr, parents: tuple[ast.AST, ...]) -> Iterator[ast.expr]:
    match node:
        case ast.Constant(value=int(value) | float(value)) if not isinstance(value, bool):
            yield ast.Constant(value + 1)
        case ast.BinOp(left=left, op=ast.Sub() | ast.Mod()):
            yield left
        case ast.BinOp(left=left, op=ast.BitOr() | ast.BitAnd(), right=right):
            yield left
            yield right
        case ast.BinOp(op=operator) if type(operator) in _OTHER_ARITHMETIC:
            yield _with(node, op=_OTHER_ARITHMETIC[type(operator)]())


def _strings(node: ast.expr, parents: tuple[ast.AST, ...]) -> Iterator[ast.expr]:
    """A word gets a further letter, a sentence is lost, and a formatted string loses each of its values."""
    parent = parents[-1]
    is_key = isinstance(parent, ast.Dict) and node in parent.keys
    if isinstance(parent, ast.JoinedStr) or is_key or _has_entries(parent, parents[:-1]):
        return
    match node:
        case ast.Constant(value=str(text)):
            yield ast.Constant("" if " " in text.strip() else f"{text}X")
        case ast.Constant(value=bytes(data)):
            yield ast.Constant(data + b"X")
        case ast.JoinedStr(values=parts):
            for part, rest in zip(parts, _each_left_out(parts)):
                if isinstance(part, ast.FormattedValue):
                    yield _with(node, values=rest)


def _arguments(node: ast.expr, parents: tuple[ast.AST, ...]) -> Iterator[ast.expr]:
    if not isinstance(node, ast.Call):
        return
    for keyword, keywords in zip(node.keywords, _each_left_out(node.keywords)):
        if keyword.arg not in _UNCHANGED_KEYWORDS and not isinstance(getattr(keyword.value, "value", None), bool):
            yield _with(node, keywords=keywords)
    for argument, arguments in zip(node.args, _each_left_out(node.args)):
        if isinstance(argument, ast.Starred):
            yield _with(node, args=arguments)


def _calls(node: ast.expr, parents: tuple[ast.AST, ...]) -> Iterator[ast.expr]:
    match node:
        case ast.Call(func=ast.Name(name)) if name in _OTHER_FUNCTION:
            yield _with(node, func=ast.Name(_OTHER_FUNCTION[name]))
        case ast.Call(func=ast.Name("sorted" | "reversed"), args=arguments):
            yield ast.Call(ast.Name("list"), arguments, [])
        case ast.Call(func=ast.Attribute(value=receiver, attr=method)) if method in _METHODS_THAT_TRIM:
            yield receiver
        case ast.Call(func=ast.Name("isinstance" | "getattr" | "map" | "filter")):
            pass
        case ast.Call(args=[*others, ast.Name() | ast.Attribute() as first, ast.Name() | ast.Attribute() as second]):
            yield _with(node, args=[*others, second, first])


def _has_entries(node: ast.AST, parents: tuple[ast.AST, ...]) -> bool:
    """Other tuples are records, which cannot lose a field."""
    if not isinstance(node, ast.List | ast.Set | ast.Tuple) or isinstance(getattr(node, "ctx", None), ast.Store):
        return False
    if not isinstance(node, ast.Tuple):
        return True
    parent = parents[-1]
    if isinstance(parent, ast.Assign | ast.AnnAssign):
        return not any(isinstance(outer, Function) for outer in parents) or _has_only_constants(node)
    if isinstance(parent, ast.Compare):
        return isinstance(parent.ops[0], ast.In | ast.NotIn)
    if isinstance(parent, ast.For | ast.comprehension | ast.ExceptHandler | ast.Starred):
        return True
    return isinstance(parent, ast.Call | ast.keyword) and _has_only_constants(node)


def _has_only_constants(node: ast.Tuple) -> bool:
    return all(isinstance(entry, ast.Constant) for entry in node.elts)


def _entries(node: ast.expr, parents: tuple[ast.AST, ...]) -> Iterator[ast.expr]:
    match node:
        case ast.List(elts=entries) | ast.Set(elts=entries) | ast.Tuple(elts=entries) if _has_entries(node, parents):
            for rest in _each_left_out(entries):
                yield _with(node, elts=rest)
        case ast.Dict(keys=keys, values=values):
            for other_keys, other_values in zip(_each_left_out(keys), _each_left_out(values)):
                yield ast.Dict(other_keys, other_values)
            if keys.count(None) > 1:  # With several `**`, the order decides which value wins.
                yield ast.Dict(keys[::-1], values[::-1])
        case ast.BinOp(left=left, op=ast.BitOr(), right=right) if _may_be_dict(left) or _may_be_dict(right):
            yield _with(node, left=right, right=left)


def _may_be_dict(node: ast.expr) -> bool:
    return isinstance(node, ast.Dict | ast.DictComp) or ast.unparse(node).startswith(("dict(", "os.environ"))


def _statements(node: ast.stmt, parents: tuple[ast.AST, ...]) -> Iterator[ast.stmt]:
    parent = parents[-1]
    if isinstance(node, ast.Continue):
        yield ast.Break()
    if isinstance(parent, ast.If) and parent.body == [node] and not parent.orelse:
        return  # `if False` is the same fault.
    match node:
        case ast.Expr() | ast.AugAssign() | ast.Delete() | ast.Raise() | ast.Break() | ast.Continue():
            yield ast.Pass()
        case ast.Return() if not isinstance(parent, Function):
            yield ast.Pass()
        case ast.Assign(targets=[ast.Subscript()]):
            yield ast.Pass()
        case ast.Assign(targets=[ast.Attribute(value=owner)]):
            if (getattr(parent, "name", ""), ast.unparse(owner)) != ("__init__", "self"):
                yield ast.Pass()
        case ast.Assign(targets=[ast.Name() as target]) if _is_bound_before(target, parents):
            yield ast.Pass()


def _is_bound_before(target: ast.Name, parents: tuple[ast.AST, ...]) -> bool:
    """Without its first assignment, a variable only raises NameError."""
    function = next((parent for parent in reversed(parents) if isinstance(parent, Function)), None)
    for node in ast.walk(function) if function else ():
        match node:
            case ast.arg(arg=name) | ast.Name(id=name, ctx=ast.Store()):
                if name == target.id and node.lineno < target.lineno:
                    return True
    return False


_OPERATORS = (_conditions, _numbers, _strings, _arguments, _calls, _entries)
