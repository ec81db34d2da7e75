// POST /sales places a sale once, however often a client repeats the request with its header Idempotency-Key.
// It needs Shop, Sale and Outbox of docs/stacks/dotnet.md. Call app.MapSales() in an application with authentication.

using System.Security.Claims;
using System.Text.Json;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Mvc;
using Microsoft.AspNetCore.Routing;
using Microsoft.EntityFrameworkCore;
using Npgsql;

public static class SalesEndpoint
{
    record NewSale(int Total);

    record Earlier(string Claim, string? Result);

    public static RouteHandlerBuilder MapSales(this IEndpointRouteBuilder app) => app.MapPost("/sales", Post);

    static async Task<IResult> Post(
        Shop db, ClaimsPrincipal user, NewSale request, [FromHeader(Name = "Idempotency-Key")] Guid requestKey)
    {
        if (user.FindFirstValue(ClaimTypes.NameIdentifier) is not { Length: > 0 } caller) return Results.Unauthorized();
        // With the caller in the key, no customer can read another's answer.
        var key = $"sales:{requestKey}:{caller}";
        string? answer = null;
        try
        {
            await db.InTransaction(async () => answer = await PlaceOnce(db, key, request));
        }
        catch (PostgresException error) when (error.SqlState == "AQ012") // the key came with another request
        {
            return Results.UnprocessableEntity();
        }
        return answer is null
            ? Results.Conflict()
            : Results.Text(answer, "application/json", statusCode: StatusCodes.Status201Created);
    }

    // Returns the first request's answer, or null while that request is still running.
    static async Task<string?> PlaceOnce(Shop db, string key, NewSale request)
    {
        var earlier = await db.Database.SqlQuery<Earlier>($"""
            SELECT claim::text AS "Claim", result AS "Result"
            FROM acemq.idempotency_begin({key}, {JsonSerializer.Serialize(request)})
            """).SingleAsync();
        if (earlier.Claim != "claimed") return earlier.Result;

        var sale = db.Add(new Sale { Total = request.Total, Revision = 1 }).Entity;
        await db.SaveChangesAsync();
        await db.Send("order.placed", new { sale.Id, sale.Total, sale.Revision }, $"sale-{sale.Id}", $"placed-{sale.Id}");
        var answer = JsonSerializer.Serialize(new { sale.Id }, JsonSerializerOptions.Web);
        await db.Database.ExecuteSqlAsync($"SELECT acemq.idempotency_finish({key}, {answer})");
        return answer;
    }
}
